#include "client/integrations/common/server_record.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "base/sha256.h"
#include "client/point/private_directory.h"

#define RECORD_FORMAT "{ss ss sb ss ss ss ss}"
/* The file's `seen_us` may be this old. A copy of the server that started after that time can resemble a restart. */
#define SAVE_INTERVAL_US (10 * 1000000)

/* Identifies the process that has written a record. */
struct writer {
    char host[sizeof(struct point_host)];
    char boot_id[CLOCK_BOOT_ID_SIZE];
};

static struct writer describe_writer(void)
{
    struct writer writer;
    struct point_host host;
    point_host_read(&host);
    (void)snprintf(writer.host, sizeof writer.host, "%s %s", host.name, host.machine_id);
    clock_boot_id(writer.boot_id);
    return writer;
}

static void format_path(const char *state_directory, const char *database, const char *address, char path[PATH_MAX])
{
    const struct slice pieces[] = {slice_of(database, strlen(database) + 1), slice_str(address)};
    uint8_t hash[SHA256_BYTES];
    sha256_of(pieces, ARRAY_LEN(pieces), hash);
    const int len = snprintf(path, PATH_MAX, "%s/server-", state_directory);
    slice_to_hex(slice_of(hash, 8), path + len);
}

void server_record_load(struct server_record *record, const char *state_directory, const char *database,
                        const char *address)
{
    const char *server, *label, *host, *machine_id, *writer, *boot_id;
    int has_moved;
    *record = (struct server_record){.path = ""};
    point_host_read(&record->host);
    /* point_begin reports a failure to create the directory. */
    if (state_directory[0] == '\0' || !private_directory_create(state_directory))
        return;
    format_path(state_directory, database, address, record->path);
    struct lapse_error error;
    if (!lapse_is_ok(point_host_read_replica(&record->host, state_directory, &error)))
        log_warn("cannot record the machine in the state directory", LOG_STR("error", error.message));
    const struct writer own = describe_writer();
    json_t *json = json_load_file(record->path, 0, NULL);
    if (json_unpack(json, RECORD_FORMAT, "server", &server, "label", &label, "has_moved", &has_moved, "host", &host,
                    "machine_id", &machine_id, "writer", &writer, "boot_id", &boot_id) == 0) {
        (void)server_fingerprint_parse(server, &record->server); /* The server may never have been reached. */
        (void)snprintf(record->label, sizeof record->label, "%s", label);
        record->has_moved = has_moved;
        if (strcmp(writer, own.host) == 0 || (boot_id[0] != '\0' && strcmp(boot_id, own.boot_id) == 0)) {
            (void)snprintf(record->host.name, sizeof record->host.name, "%s", host);
            (void)snprintf(record->host.machine_id, sizeof record->host.machine_id, "%s", machine_id);
        }
    }
    json_decref(json);
}

void server_record_save(struct server_record *record)
{
    char server[SERVER_FINGERPRINT_SIZE];
    struct lapse_error error;
    record->needs_save = false;
    if (record->path[0] == '\0')
        return;
    const struct writer writer = describe_writer();
    server_fingerprint_format(&record->server, server);
    json_t *json = json_pack(RECORD_FORMAT, "server", server, "label", record->label, "has_moved", record->has_moved,
                             "host", record->host.name, "machine_id", record->host.machine_id, "writer", writer.host,
                             "boot_id", writer.boot_id);
    char *text = json_dumps(json, JSON_COMPACT);
    if (text != NULL && !lapse_is_ok(replace_file(record->path, slice_str(text), (struct replace_options){0}, &error)))
        log_warn("cannot record the database server in the state directory", LOG_STR("error", error.message));
    free(text);
    json_decref(json);
}

bool server_record_choose_label(struct server_record *record, const struct server_fingerprint *now, const char *name,
                                bool is_same)
{
    const bool is_reachable = server_fingerprint_is_known(now);
    /* A process that never reached a server has left no work, so its label can stand for any server. */
    const bool keeps_label = record->label[0] != '\0' && !record->has_moved &&
                             (is_same || !is_reachable || !server_fingerprint_is_known(&record->server));
    /* The name is the recorded label if the address has returned, or leads to a copy of the server. */
    const bool is_random = !keeps_label && (!is_reachable || strcmp(name, record->label) == 0);
    if (is_random) {
        uint8_t random[16];
        random_bytes(random, sizeof random);
        slice_to_hex(slice_of(random, sizeof random), record->label);
    } else if (!keeps_label) {
        (void)snprintf(record->label, sizeof record->label, "%s", name);
    }
    if (is_reachable || !keeps_label)
        record->server = *now;
    record->saved_us = record->server.seen_us;
    record->has_moved = false;
    server_record_save(record);
    return !is_random;
}

bool server_record_matches(const struct server_record *record, const struct server_fingerprint *now, bool is_listed)
{
    return server_fingerprint_is_same_run(&record->server, now) ||
           server_fingerprint_is_restart(&record->server, now, is_listed);
}

void server_record_update(struct server_record *record, const struct server_fingerprint *now)
{
    if (!server_fingerprint_is_same_run(&record->server, now) || strcmp(record->server.timeline, now->timeline) != 0 ||
        now->seen_us >= record->saved_us + SAVE_INTERVAL_US) {
        record->needs_save = true;
        record->saved_us = now->seen_us;
    }
    record->server = *now;
}
