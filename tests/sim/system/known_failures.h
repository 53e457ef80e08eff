/* Violations that the product is known to commit. Each entry describes the circumstances of one defect as narrowly as
 * the model allows, so that any other violation of the same property still fails the run. An entry that no seed
 * matches fails --expect-known-failures: delete it together with the fix. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_KNOWN_FAILURES_H
#define LAPSE_TESTS_SIM_SYSTEM_KNOWN_FAILURES_H

#include "tests/sim/system/oracle.h"

struct known_failure {
    const char *name;
    enum property property;
    bool (*matches)(const struct command_run *command, const struct access *access);
    /* Arguments for --with and --without under which the failure is frequent. `without` may be NULL. */
    const char *with, *without;
};

/* The list ends with an entry whose name is NULL. */
extern const struct known_failure known_failures[];

/* Returns the first entry that describes the violation, or NULL. */
const struct known_failure *known_failures_match(const struct violation *violation);

#endif
