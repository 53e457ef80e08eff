#include "node/membership/directory.h"

#include <stdlib.h>

#include "base/clock.h"
#include "node/shared/side_file.h"

/* The log positions that other nodes have reported are saved in the file `homes` only at shutdown. This second file is
 * written periodically, and preserves the positions across a crash. */
#define LATEST "homes.latest"
#define SAVE_MS 10000
/* Number of housekeeping rounds between two attempts to save the directory id of a new member. */
#define CONFIRM_ROUNDS 10

struct directory {
    const struct core_context *context;
    struct directory_ids ids;
    struct log_position position; /* Position of this node's log. */
    uint64_t found_last_index;    /* Index of the log's last entry at startup. */
    bool has_unsaved;             /* A peer's new log position was not saved yet. */
    int64_t saved_ms;
    struct side_file latest;
    uint64_t rounds; /* Number of housekeeping rounds. */
};

struct directory *directory_new(const struct core_context *context)
{
    struct directory *directory = mem_calloc(1, sizeof *directory);
    directory->context = context;
    return directory;
}

lapse_result directory_open(struct directory *directory, struct lapse_error *error)
{
    struct directory_ids *ids = &directory->ids;
    lapse_result result = directory_ids_open(ids, directory->context->disk, error);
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

lapse_result directory_begin(struct directory *directory, const struct log_state *state, struct lapse_error *error)
{
    directory->position = log_position_found(state);
    directory->found_last_index = log_position_found_last_index(state);
    side_file_open(&directory->latest, directory->context->disk, LATEST, DIRECTORY_IDS_BYTES_MAX);
    if (lapse_is_ok(side_file_read(&directory->latest, error)))
        directory_ids_take_positions(&directory->ids, buf_slice(&directory->latest.image));
    directory->has_unsaved = true; /* Rewrite the file, which may be damaged or outdated. */
    bool has_files = directory->ids.own != 0;
    lapse_result result = directory_ids_save(&directory->ids, error);
    /* A node must start on a full disk, so that revocations continue. If the files that identify the directory exist
     * from the last start, a failure to rewrite them is ignored. */
    return has_files && result.code == LAPSE_RESOURCE_EXHAUSTED ? lapse_ok() : result;
}

static bool has_role(const struct directory *directory, uint64_t id, unsigned role)
{
    const struct replica_member *member = context_find_member(directory->context, id);
    return member != NULL && member->role == role;
}

/* A node is promoted only after its addition is committed, even if this node has not applied that addition yet. */
static void confirm_members(struct directory *directory)
{
    struct directory_ids *ids = &directory->ids;
    struct lapse_error error;
    for (struct directory_id *known = ids->known; known < ids->known + ids->n; known++) {
        if (!known->is_provisional || !(has_role(directory, known->node, REPLICA_VOTER) ||
                                        context_has_committed_member(directory->context, known->node, NULL)))
            continue;
        known->is_provisional = false;
        if (lapse_is_ok(directory_ids_save(ids, &error)))
            continue;
        known->is_provisional = true;
        log_warn("cannot write a file in the data directory", LOG_STR("file", "homes"),
                 LOG_STR("error", error.message));
    }
}

void directory_on_members(struct directory *directory, uint32_t n)
{
    struct directory_ids *ids = &directory->ids;
    /* Discard the directory ids of former members until the table has space for all current members. */
    for (uint32_t i = 0; i < ids->n && ids->n + n > LIMIT_PEERS;) {
        if (context_find_member(directory->context, ids->known[i].node) != NULL)
            i++;
        else
            directory_ids_forget(ids, ids->known[i].node);
    }
    confirm_members(directory);
}

void directory_housekeep(struct directory *directory)
{
    struct side_file *latest = &directory->latest;
    if (++directory->rounds % CONFIRM_ROUNDS == 0)
        confirm_members(directory);
    if (side_file_is_free(latest) && directory->has_unsaved && clock_boot_ms() - directory->saved_ms >= SAVE_MS) {
        directory->saved_ms = clock_boot_ms();
        directory->has_unsaved = false;
        buf_clear(&latest->image);
        directory_ids_print(&directory->ids, &latest->image);
        side_file_write(latest);
    }
}

struct directory_claim directory_own_claim(const struct directory *directory)
{
    return (struct directory_claim){.id = directory->ids.own, .position = directory->position};
}

uint64_t directory_found_last_index(const struct directory *directory)
{
    return directory->found_last_index;
}

void directory_on_storage_done(struct directory *directory, const struct storage_job *job)
{
    if (log_position_advance(&directory->position, job))
        peers_set_position(directory->context->peers, directory->position);
}

void directory_follow_peer(struct directory *directory, uint64_t id, const struct directory_claim *claim)
{
    directory->has_unsaved = true;
    directory_ids_follow(&directory->ids, id, claim, clock_boot_ms());
}

/* The leader has the exact log position of each node. The position that any other node has is up to a second old. */
lapse_result directory_check_peer(struct directory *directory, uint64_t id, const struct directory_claim *claim,
                                  struct lapse_error *error)
{
    struct log_position acknowledged;
    if (replica_acknowledged(directory->context->replica, id, &acknowledged))
        directory_ids_raise(&directory->ids, id, acknowledged, clock_boot_ms());
    /* A saved record would make the node count as removed if its addition is lost. */
    struct directory_claim checked = *claim;
    checked.is_provisional =
        has_role(directory, id, REPLICA_SPARE) && !context_has_committed_member(directory->context, id, NULL);
    return directory_ids_check(&directory->ids, id, &checked, clock_boot_ms(), error);
}

bool directory_has_peer_changed(struct directory *directory, uint64_t id, uint64_t directory_id)
{
    return directory_ids_has_changed(&directory->ids, id, directory_id);
}

void directory_forget_peer(struct directory *directory, uint64_t id)
{
    directory_ids_forget(&directory->ids, id);
}

bool directory_was_removed(const struct directory *directory, uint64_t id, uint64_t directory_id)
{
    const struct core_context *context = directory->context;
    const struct directory_ids *ids = &directory->ids;
    /* A configuration from before this node was added also lacks the nodes that were added in between. */
    if (context_find_member(context, context->config.node_id) == NULL)
        return false;
    for (uint32_t i = 0; i < ids->n; i++)
        if (ids->known[i].node == id && (directory_id == 0 || ids->known[i].id == directory_id))
            return !ids->known[i].is_provisional && context_find_member(context, id) == NULL;
    return false;
}

void directory_close(struct directory *directory)
{
    struct lapse_error error;
    side_file_close(&directory->latest);
    if (!lapse_is_ok(directory_ids_save(&directory->ids, &error)))
        log_warn("cannot write a file in the data directory", LOG_STR("file", "homes"),
                 LOG_STR("error", error.message));
}

void directory_free(struct directory *directory)
{
    free(directory);
}
