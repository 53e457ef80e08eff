#include "client/point/machine.h"

#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "base/sha256.h"
#include "client/point/location.h"
#include "proto/grant/grant.h"

/* The number of the host's PID namespace, PROC_PID_INIT_INO in the kernel. */
#define HOST_PID_NAMESPACE 0xEFFFFFFCu
/* Maximum length of a hardware address, MAX_ADDR_LEN in the kernel. */
#define ADDRESS_BYTES_MAX 32

bool point_is_in_container(void)
{
    return point_namespace("pid") != HOST_PID_NAMESPACE;
}

bool point_boot_id(uint8_t id[POINT_BOOT_ID_BYTES])
{
    char text[CLOCK_BOOT_ID_SIZE];
    uint8_t hash[SHA256_BYTES];
    clock_boot_id(text);
    const struct slice piece = slice_str(text);
    sha256_of(&piece, 1, hash);
    memcpy(id, hash, POINT_BOOT_ID_BYTES);
    return text[0] != '\0';
}

/* Writes the permanent address of an interface. Returns false if it has none, as a bridge or a veth device does. */
static bool read_permanent_address(int fd, const char *interface, char text[2 * ADDRESS_BYTES_MAX + 1])
{
    struct ethtool_perm_addr *address = mem_calloc(1, sizeof *address + ADDRESS_BYTES_MAX);
    struct ifreq request = {.ifr_data = (char *)address};
    address->cmd = ETHTOOL_GPERMADDR;
    address->size = ADDRESS_BYTES_MAX;
    (void)snprintf(request.ifr_name, sizeof request.ifr_name, "%s", interface);
    const bool is_read = ioctl(fd, SIOCETHTOOL, &request) == 0 && address->size <= ADDRESS_BYTES_MAX;
    slice_to_hex(slice_of(address->data, is_read ? address->size : 0), text);
    free(address);
    return text[strspn(text, "0")] != '\0';
}

/* Lists the interfaces from /proc, because a unit can forbid netlink sockets. */
static void add_addresses(FILE *interfaces, int fd, struct point_machine *machine)
{
    char line[512], interface[IFNAMSIZ], address[2 * ADDRESS_BYTES_MAX + 1];
    _Static_assert(IFNAMSIZ == 16, "the format below contains the size");
    while (fgets(line, sizeof line, interfaces) != NULL) {
        const size_t len = strlen(machine->addresses);
        if (strchr(line, ':') != NULL && sscanf(line, " %15[^:]", interface) == 1 &&
            read_permanent_address(fd, interface, address) && len + 1 + strlen(address) < sizeof machine->addresses)
            cstr_append(machine->addresses, sizeof machine->addresses, "%s%s", len == 0 ? "" : " ", address);
    }
}

void point_machine_describe(struct point_machine *machine)
{
    *machine = (struct point_machine){.addresses = ""};
    clock_boot_id(machine->boot_id);
    FILE *interfaces = point_is_in_container() ? NULL : fopen("/proc/self/net/dev", "re");
    if (interfaces == NULL)
        return;
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        add_addresses(interfaces, fd, machine);
        (void)close(fd);
    }
    (void)fclose(interfaces);
}

/* The record has one line with the boot ID, and one with the addresses. */
bool point_machine_load(const char *path, struct point_machine *machine)
{
    char text[sizeof *machine];
    *machine = (struct point_machine){.addresses = ""};
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return false;
    struct slice rest = slice_of(text, fread(text, 1, sizeof text, file));
    (void)fclose(file);
    const struct slice boot_id = slice_cut(&rest, '\n');
    const struct slice addresses = slice_cut(&rest, '\n');
    return slice_to_cstr(boot_id, machine->boot_id, sizeof machine->boot_id) &&
           slice_to_cstr(addresses, machine->addresses, sizeof machine->addresses);
}

lapse_result point_machine_save(const char *path, const struct point_machine *recorded, const struct point_machine *own,
                                struct lapse_error *error)
{
    char text[sizeof *own + 1];
    if (strcmp(recorded->boot_id, own->boot_id) == 0 && strcmp(recorded->addresses, own->addresses) == 0)
        return lapse_ok();
    (void)snprintf(text, sizeof text, "%s\n%s\n", own->boot_id, own->addresses);
    return replace_file(path, slice_str(text), (struct replace_options){0}, error);
}

/* Returns true if `list` contains each address of `part`. */
static bool contains_addresses(const char *list, const char *part)
{
    for (struct slice rest = slice_str(part), address; scope_next(&rest, &address);)
        if (!scope_contains(slice_str(list), address))
            return false;
    return true;
}

bool point_machine_differs(const struct point_machine *recorded, const struct point_machine *own)
{
    if (own->boot_id[0] != '\0' && strcmp(recorded->boot_id, own->boot_id) == 0)
        return false;
    return !contains_addresses(own->addresses, recorded->addresses) &&
           (own->addresses[0] == '\0' || !contains_addresses(recorded->addresses, own->addresses));
}
