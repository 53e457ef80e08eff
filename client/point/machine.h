/* Distinguishes a reboot of a machine from a replica of its disk on another machine.
 *
 * Both have the same host name, machine ID and files, and a new boot ID. Only the replica has other permanent addresses
 * on its network interfaces. The addresses are recorded in a file and are not a part of the location's name, so that
 * every release derives the same name from a state directory. */
#ifndef LAPSE_CLIENT_POINT_MACHINE_H
#define LAPSE_CLIENT_POINT_MACHINE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/result.h"

#define POINT_BOOT_ID_BYTES 16

struct point_machine {
    char boot_id[CLOCK_BOOT_ID_SIZE]; /* "" if it is unknown. */
    /* The permanent hardware addresses, in hexadecimal and separated by spaces. A container has none, because a
     * recreated container can get other interfaces. */
    char addresses[1024];
};

/* Describes the machine on which this process runs. */
void point_machine_describe(struct point_machine *machine);
/* Reads the record at `path`. Returns false, and clears `machine`, if there is none. */
bool point_machine_load(const char *path, struct point_machine *machine);
/* Writes `own` to `path`, unless it equals `recorded`. Fails with UNAVAILABLE. */
lapse_result point_machine_save(const char *path, const struct point_machine *recorded, const struct point_machine *own,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if `own` is another machine than `recorded`. A machine remains the same if it only gains interfaces, or
 * only loses some of them. A shared address is not sufficient, because some devices have the same one everywhere. */
bool point_machine_differs(const struct point_machine *recorded, const struct point_machine *own);

/* Writes the value of lapse.v1.Registration.boot_id. Returns false if the kernel has no boot ID. */
bool point_boot_id(uint8_t id[POINT_BOOT_ID_BYTES]);
/* Returns true unless this process is in the host's PID namespace. */
bool point_is_in_container(void);

#endif
