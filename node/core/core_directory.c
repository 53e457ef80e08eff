/* Checks that the data directory is not a copy, and tracks its log's position, which is sent to the other nodes.
 * raft/peers/directory_ids.h describes how they use the position, and
 * docs/design/replication.md#lost-and-copied-data-directories explains why. */

#include "base/clock.h"
#include "node/core/core_internal.h"

/* The log positions that other nodes have reported are saved in the file `homes` only at shutdown. This second file is
 * written periodically, and preserves the positions across a crash. */
#define LATEST "homes.latest"
#define SAVE_MS 10000
/* Number of housekeeping rounds between two attempts to save the directory id of a new member. */
#define CONFIRM_ROUNDS 10

lapse_result core_directory_open(struct core *core, struct lapse_error *error)
{
    struct directory_ids *ids = &core->directory_ids;
    lapse_result result = directory_ids_open(ids, core->disk, error);
    if (!lapse_is_ok(result))
        return result;
    if (ids->was_damaged)
        log_warn("rewriting a damaged file from its spare copy: check the disk", LOG_STR("file", "homes"));
    if (ids->was_copied)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "this data directory is a copy, or was restored from one, so it may lack votes, revocations and locks. "
            "Replace this node with a new one (lapsed join). If no newer data exists, see lapsed confirm-move --help");
    return lapse_ok();
}

lapse_result core_directory_begin(struct core *core, const struct log_state *state, struct lapse_error *error)
{
    core->directory.position = log_position_found(state);
    side_file_open(&core->directory.latest, core->disk, LATEST, DIRECTORY_IDS_BYTES_MAX);
    if (lapse_is_ok(side_file_read(&core->directory.latest, error)))
        directory_ids_take_positions(&core->directory_ids, buf_slice(&core->directory.latest.image));
    core->directory.has_unsaved = true; /* Rewrite the file, which may be damaged or outdated. */
    bool has_files = core->directory_ids.own != 0;
    lapse_result result = directory_ids_save(&core->directory_ids, error);
    /* A node must start on a full disk, so that revocations continue. If the files that identify the directory exist
     * from the last start, a failure to rewrite them is ignored. */
    return has_files && result.code == LAPSE_RESOURCE_EXHAUSTED ? lapse_ok() : result;
}

static bool is_due(bool wanted, int64_t *last_ms, int64_t every_ms)
{
    int64_t now_ms = clock_boot_ms();
    if (!wanted || now_ms - *last_ms < every_ms)
        return false;
    *last_ms = now_ms;
    return true;
}

static bool has_role(const struct core *core, uint64_t id, unsigned role)
{
    const struct replica_member *members = NULL;
    const uint32_t n = replica_members(core->replica, &members);
    for (uint32_t i = 0; i < n; i++)
        if (members[i].id == id)
            return members[i].role == role;
    return false;
}

/* A node is promoted only after its addition is committed, even if this node has not applied that addition yet. */
void core_directory_confirm_members(struct core *core)
{
    struct directory_ids *ids = &core->directory_ids;
    struct lapse_error error;
    for (struct directory_id *known = ids->known; known < ids->known + ids->n; known++) {
        if (!known->is_provisional ||
            !(has_role(core, known->node, REPLICA_VOTER) || core_is_committed_member(core, known->node, NULL)))
            continue;
        known->is_provisional = false;
        if (lapse_is_ok(directory_ids_save(ids, &error)))
            continue;
        known->is_provisional = true;
        log_warn("cannot write a file in the data directory", LOG_STR("file", "homes"),
                 LOG_STR("error", error.message));
    }
}

void core_directory_housekeep(struct core *core)
{
    struct side_file *latest = &core->directory.latest;
    if (core->housekeeping_rounds % CONFIRM_ROUNDS == 0)
        core_directory_confirm_members(core);
    if (side_file_is_free(latest) && is_due(core->directory.has_unsaved, &core->directory.saved_ms, SAVE_MS)) {
        core->directory.has_unsaved = false;
        buf_clear(&latest->image);
        directory_ids_print(&core->directory_ids, &latest->image);
        side_file_write(latest);
    }
}

void core_directory_follow(void *arg, uint64_t id, const struct directory_claim *claim)
{
    struct core *core = arg;
    core->directory.has_unsaved = true;
    directory_ids_follow(&core->directory_ids, id, claim, clock_boot_ms());
}

/* The leader has the exact log position of each node. The position that any other node has is up to a second old. */
lapse_result core_directory_check(void *arg, uint64_t id, const struct directory_claim *claim,
                                  struct lapse_error *error)
{
    struct core *core = arg;
    struct log_position acknowledged;
    if (replica_acknowledged(core->replica, id, &acknowledged))
        directory_ids_raise(&core->directory_ids, id, acknowledged, clock_boot_ms());
    /* A saved record would make the node count as removed if its addition is lost. */
    struct directory_claim checked = *claim;
    checked.is_provisional = has_role(core, id, REPLICA_SPARE) && !core_is_committed_member(core, id, NULL);
    return directory_ids_check(&core->directory_ids, id, &checked, clock_boot_ms(), error);
}

void core_directory_close(struct core *core)
{
    struct lapse_error error;
    side_file_close(&core->directory.latest);
    if (!lapse_is_ok(directory_ids_save(&core->directory_ids, &error)))
        log_warn("cannot write a file in the data directory", LOG_STR("file", "homes"),
                 LOG_STR("error", error.message));
}
