#include "client/enforce/common/local_server.h"

#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/replace_file.h"
#include "base/sha256.h"

#define ROUTE_SIZE 160
#define RECORD_FORMAT "{ss ss ss ss ss}"

static void format_path(const struct local_server *server, char path[PATH_MAX])
{
    const struct slice pieces[] = {slice_of(server->database, strlen(server->database) + 1),
                                   slice_str(server->address)};
    uint8_t hash[SHA256_BYTES];
    sha256_of(pieces, ARRAY_LEN(pieces), hash);
    const int len = snprintf(path, PATH_MAX, "%s/server-", server->state_directory);
    slice_to_hex(slice_of(hash, 8), path + len);
}

/* Writes the boot ID and the identity of the route's file, or "" if they are unknown. */
static void read_route(const struct local_server *server, char route[ROUTE_SIZE])
{
    char boot[CLOCK_BOOT_ID_SIZE];
    struct statx file = {0};
    clock_boot_id(boot);
    route[0] = '\0';
    /* The creation time distinguishes directories that have reused an inode. Some file systems report none. */
    if (boot[0] != '\0' && statx(AT_FDCWD, server->route, 0, STATX_INO | STATX_BTIME, &file) == 0)
        (void)snprintf(route, ROUTE_SIZE, "%s %u:%u %" PRIu64 " %" PRId64 ".%09u", boot, file.stx_dev_major,
                       file.stx_dev_minor, (uint64_t)file.stx_ino, (int64_t)file.stx_btime.tv_sec,
                       file.stx_btime.tv_nsec);
}

static bool is_recorded_server(const struct local_server *server, local_server_query_cb query, const void *arg,
                               const char *identity, const char *instance, const char *route)
{
    struct local_server_facts facts;
    char current_route[ROUTE_SIZE];
    const bool is_reachable = query(arg, &facts);
    read_route(server, current_route);
    if (is_reachable && strcmp(facts.identity, identity) == 0)
        return true;
    return route[0] != '\0' && strcmp(current_route, route) == 0 &&
           (!is_reachable || strcmp(facts.instance, instance) == 0);
}

void local_server_choose_host(const struct local_server *server, local_server_query_cb query, const void *arg,
                              struct point_host *host)
{
    char path[PATH_MAX];
    const char *name, *machine_id, *identity, *instance, *route;
    point_host_read(host);
    if (server->state_directory[0] == '\0')
        return;
    format_path(server, path);
    json_t *record = json_load_file(path, 0, NULL);
    const bool has_host_changed = json_unpack(record, RECORD_FORMAT, "host", &name, "machine_id", &machine_id,
                                              "identity", &identity, "instance", &instance, "route", &route) == 0 &&
                                  (strcmp(name, host->name) != 0 || strcmp(machine_id, host->machine_id) != 0);
    if (has_host_changed && is_recorded_server(server, query, arg, identity, instance, route)) {
        (void)snprintf(host->name, sizeof host->name, "%s", name);
        (void)snprintf(host->machine_id, sizeof host->machine_id, "%s", machine_id);
    } else if (has_host_changed) {
        log_warn("the host and the database server differ from those of the previous process; its exposures stay open",
                 LOG_STR("database", server->database), LOG_STR("previous_host", name));
    }
    json_decref(record);
}

void local_server_record(const struct local_server *server, const struct point_host *host,
                         const struct local_server_facts *facts)
{
    char path[PATH_MAX], route[ROUTE_SIZE];
    struct lapse_error error;
    if (server->state_directory[0] == '\0')
        return;
    read_route(server, route);
    format_path(server, path);
    json_t *record = json_pack(RECORD_FORMAT, "host", host->name, "machine_id", host->machine_id, "identity",
                               facts->identity, "instance", facts->instance, "route", route);
    char *text = json_dumps(record, JSON_COMPACT);
    if (text != NULL && !lapse_is_ok(replace_file(path, slice_str(text), (struct replace_options){0}, &error)))
        log_warn("cannot record the database server in the state directory", LOG_STR("error", error.message));
    free(text);
    json_decref(record);
}
