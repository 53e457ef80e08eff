#include "client/cli/login/login_targets.h"

#include <stdio.h>
#include <string.h>

#include "net/host_port.h"
#include "net/resolver.h"

/* The default login port, as in dist/lapsed.conf. */
#define DEFAULT_PORT ":7403"
#define SEPARATORS ", "
/* Time to wait for a DNS lookup when there are other names to try. If the lookup takes longer, libcurl resolves that
 * name while the other names are tried. */
#define RESOLVE_MS 50

struct target_list {
    struct login_target *targets;
    size_t n;
};

/* Ignores duplicates, and targets beyond the limit. */
static void add_target(struct target_list *list, const struct login_target *target)
{
    for (const struct login_target *other = list->targets; other < list->targets + list->n; other++)
        if (strcmp(other->endpoint, target->endpoint) == 0 ||
            (target->is_learned && !other->is_learned && strcmp(other->address, target->address) == 0))
            return;
    if (list->n < LIMIT_LOGIN_TARGETS)
        list->targets[list->n++] = *target;
}

/* Adds one target for each IP address of the name. libcurl would stop at the first address that accepts the
 * connection, which a frozen or partitioned node also does. Returns false if the name does not resolve. */
static bool add_ip_addresses(struct target_list *list, struct login_target target, uint32_t timeout_ms)
{
    const struct host_port_parts parts = host_port_split(slice_str(target.address));
    const char *port = target.address + parts.written_host.len; /* It includes the colon. */
    char host[LOGIN_ADDRESS_SIZE];
    struct sockaddr_storage numeric;
    struct resolver_addresses found;
    if (parts.has_brackets || !slice_to_cstr(parts.host, host, sizeof host) ||
        resolver_parse_address(host, 0, &numeric) ||
        !lapse_is_ok(resolver_resolve(host, RESOLVER_CLUSTER, timeout_ms, &found, NULL)))
        return false;
    for (unsigned i = 0; i < found.count; i++) {
        const char *ip = found.items[i];
        (void)snprintf(target.endpoint, sizeof target.endpoint, strchr(ip, ':') != NULL ? "[%s]%.16s" : "%s%.16s", ip,
                       port);
        add_target(list, &target);
    }
    return true;
}

static void add_addresses(struct target_list *list, const char *addresses, bool is_learned)
{
    bool is_only_name = !is_learned && strpbrk(addresses, SEPARATORS) == NULL;
    for (const char *at = addresses; *(at += strspn(at, SEPARATORS)) != '\0';) {
        struct login_target target = {.is_learned = is_learned};
        size_t len = strcspn(at, SEPARATORS);
        bool has_port = host_port_split(slice_of(at, len)).has_colon;
        size_t len_max = sizeof target.address - sizeof DEFAULT_PORT;
        (void)snprintf(target.address, sizeof target.address, "%.*s%s", (int)(len < len_max ? len : len_max), at,
                       has_port && len <= len_max ? "" : DEFAULT_PORT);
        memcpy(target.endpoint, target.address, sizeof target.endpoint);
        if (!add_ip_addresses(list, target, is_only_name ? LIMIT_LOGIN_PROBE_MS : RESOLVE_MS))
            add_target(list, &target);
        at += len;
    }
}

size_t login_targets_list(const char *given, const char *learned, const char *preferred,
                          struct login_target targets[LIMIT_LOGIN_TARGETS])
{
    struct target_list list = {targets, 0};
    add_addresses(&list, given, false);
    add_addresses(&list, learned, true);
    for (size_t i = 1; i < list.n; i++)
        if (strcmp(targets[i].endpoint, preferred) == 0 || strcmp(targets[i].address, preferred) == 0) {
            const struct login_target first = targets[i];
            memmove(targets + 1, targets, i * sizeof *targets);
            targets[0] = first;
        }
    return list.n;
}
