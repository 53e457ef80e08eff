/* make-history DIR ADDRESS: creates the data directory of a one-node cluster whose log contains every type of command.
 * ADDRESS is the node's peer address. record.py starts a real node on the directory.
 *
 * The commands come from the generator of the store's randomized tests, and only accepted commands are written. */
#include <err.h>
#include <raft.h>

#include "base/check.h"
#include "node/config/bootstrap.h"
#include "raft/log/log.h"
#include "raft/replica/entry.h"
#include "raft/replica/replica.h"
#include "tests/unit/store/random_commands.h"

#define CLUSTER "recorded-0000000000000001"
#define OPERATOR "user:ops" /* The generator issues administrative commands as this principal. */
#define OPERATOR_SPIFFE_ID "spiffe://example.org/user/ops"
#define SEED 1u
#define FAILURES_MAX 2000u
#define ENTRIES_MAX 5000u
#define SNAPSHOT_CHUNK_BYTES 65536u

struct history {
    struct store *store;
    struct random_commands generator;
    struct log_entry entries[ENTRIES_MAX];
    uint32_t n_entries;
    bool has_type[COMMAND_LAST + 1]; /* Whether the store has accepted a command of each type. */
};

static void append_command(struct history *history, const struct command *command)
{
    struct entry_writer writer;
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_encode(command, &bytes);
    CHECK(lapse_is_ok(result));
    entry_begin(&writer, history->generator.now_ms);
    bool is_added = entry_add(&writer, (struct entry_item){.sequence = 1, .command = buf_slice(&bytes)});
    CHECK(is_added && history->n_entries < ENTRIES_MAX);
    history->entries[history->n_entries++] =
        (struct log_entry){.term = 1, .type = RAFT_COMMAND, .data = entry_take(&writer)};
    buf_free(&bytes);
}

/* Applies a command, and appends it to the log unless the store rejected it without an event. */
static void submit_command(struct history *history, struct command command)
{
    struct store_outcome outcome;
    command.domains_revision = store_local_domains(history->store)->revision;
    store_apply(history->store, &command, history->generator.now_ms, NULL, NULL, &outcome);
    if (outcome.error.code != LAPSE_OK && outcome.n_events == 0)
        return;
    append_command(history, &command);
    history->generator.now_ms += random_pick(&history->generator, 2);
    if (outcome.error.code == LAPSE_OK && !outcome.repeated) {
        history->has_type[command.type] = true;
        random_command_done(&history->generator, &command);
    }
}

static void set_roles(struct history *history, const char *member, uint32_t roles)
{
    struct command command = {.type = COMMAND_SET_ROLES, .principal = slice_str(OPERATOR), .set_roles.roles = roles};
    command.set_roles.member = slice_str(member);
    submit_command(history, command);
}

/* Writes the same first two entries as `lapsed init`, and applies the second one. */
static void begin_history(struct history *history, const char *address)
{
    const struct replica_member member = {1, address, REPLICA_VOTER};
    struct lapse_error error;
    struct entry_batch batch;
    struct entry_item item;
    struct command init;
    *history = (struct history){.store = store_new(NULL), .n_entries = 2, .has_type[COMMAND_INIT] = true};
    random_commands_init(&history->generator, SEED);
    history->generator.store = history->store;
    if (!lapse_is_ok(replica_bootstrap(&member, 1, CLUSTER, OPERATOR_SPIFFE_ID, (struct slice){0}, (struct slice){0},
                                       history->entries, &error)) ||
        !lapse_is_ok(entry_open(blob_slice(history->entries[1].data), &batch, &error)))
        errx(1, "%s", error.message);
    bool is_decoded = entry_item_next(&batch.items, &item) && lapse_is_ok(command_decode(item.command, &init));
    CHECK(is_decoded);
    fixture_must(history->store, init, batch.time_ms);
    set_roles(history, "user:dev*", ROLE_REQUESTER);
    set_roles(history, "user:app*", ROLE_APPROVER);
    set_roles(history, "user:ep", ROLE_ENFORCER);
}

/* Returns the number of command types that the history lacks. SET_FEATURE_LEVEL is exempt, because a new cluster starts
 * at the newest level. */
static uint32_t count_missing_types(const struct history *history)
{
    uint32_t n = 0;
    for (uint32_t type = 1; type <= COMMAND_LAST; type++)
        n += !history->has_type[type] && type != COMMAND_SET_FEATURE_LEVEL;
    return n;
}

/* Submits up to `steps` commands, until the history has a new type and the cluster is open. If that does not happen,
 * removes these commands again and returns false. */
static bool extend_history(struct history *history, uint32_t steps)
{
    const struct history before = *history;
    struct buf snapshot = fixture_snapshot(history->store, SNAPSHOT_CHUNK_BYTES);
    bool is_extended = false;
    for (uint32_t step = 0; step < steps && !is_extended; step++) {
        submit_command(history, random_command(&history->generator));
        is_extended = count_missing_types(history) < count_missing_types(&before) && !store_is_closed(history->store);
    }
    if (!is_extended) {
        while (history->n_entries > before.n_entries)
            blob_unref(history->entries[--history->n_entries].data);
        memcpy(history->has_type, before.has_type, sizeof before.has_type);
        memcpy(history->generator.recent, before.generator.recent, sizeof before.generator.recent);
        history->generator.now_ms = before.generator.now_ms;
        history->generator.n_instances = before.generator.n_instances;
        store_free(history->store);
        history->generator.store = history->store =
            fixture_restore(buf_slice(&snapshot), SNAPSHOT_CHUNK_BYTES, NULL, NULL);
        CHECK(history->store != NULL);
    }
    buf_free(&snapshot);
    return is_extended;
}

/* Tries short sequences first, to keep the history small. */
static void generate_history(struct history *history)
{
    for (uint32_t failures = 0; count_missing_types(history) > 0;) {
        if (failures == FAILURES_MAX)
            errx(1, "%u types of command were never accepted; check their weights in random_commands.c",
                 count_missing_types(history));
        failures = extend_history(history, 10 + failures) ? 0 : failures + 1;
    }
}

/* Removes the enforcement points, so that no lease expires during the recording. */
static void deregister_points(struct history *history)
{
    struct point point;
    for (uint32_t n = store_points(history->store); n > 0 && store_point_at(history->store, 0, &point); n--)
        submit_command(
            history, (struct command){.type = COMMAND_DEREGISTER_POINT,
                                      .deregister_point = {.instance = point.instance, .cause = POINT_END_LEFT_OPEN}});
}

static void write_history(const struct history *history, const char *directory)
{
    const struct log_identity identity = {.cluster = CLUSTER, .node_id = 1};
    struct lapse_error error;
    struct disk *disk = NULL;
    if (!lapse_is_ok(bootstrap_directory(directory, &disk, &error)) ||
        !lapse_is_ok(log_format(disk, &identity, history->entries, history->n_entries, &error)))
        errx(1, "%s", error.message);
    disk->ops->destroy(disk);
}

int main(int argc, char **argv)
{
    static struct history history;
    if (argc != 3)
        errx(64, "usage: make-history DIR ADDRESS");
    begin_history(&history, argv[2]);
    generate_history(&history);
    deregister_points(&history);
    write_history(&history, argv[1]);
    return 0;
}
