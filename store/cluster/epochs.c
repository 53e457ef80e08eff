/* A new epoch starts when the cluster is restored from a backup, or continues with one node after a majority was
 * permanently lost.
 *
 *   BEGIN_EPOCH --> closed: operators only ----OPEN_CLUSTER----> open
 *        '--> all grants are revoked, unless the command keeps them
 *
 * The changes after the restored state are unknown. Any grant may have been revoked, so all grants are revoked.
 * Enforcement points may have registered, and may hold leases from nodes that are no longer in this cluster. One
 * placeholder point represents all of these unknown points, and no revocation is confirmed before its lease has
 * expired. That lease starts to run out when an operator opens the cluster, and thereby confirms that the old nodes are
 * stopped (node/leases/lease_table.c). */
#include "store/cluster/epochs.h"

#include "proto/model.h"
#include "store/changes/objects.h"
#include "store/enforcement/apply_points.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/token_index.h"
#include "store/policy/role_expiry.h"
#include "store/tasks/tasks.h"

const char *epoch_check(const struct store *store, struct slice value)
{
    struct epoch_start start = {0};
    bool is_valid = epoch_start_read(value, &start) && start.epoch == store->epoch &&
                    slice_equal(start.cluster, store_cluster(store)) && start.revision < store->revision &&
                    start.hash.len == CHAIN_HASH_BYTES && start.time_ms <= store->time_ms &&
                    start.opened_ms <= store->time_ms &&
                    (start.signature.len == 0 || start.signature.len == EPOCH_SIGNATURE_BYTES);
    return is_valid ? NULL : "invalid epoch start record";
}

lapse_result epochs_permit(struct apply *apply)
{
    const struct command *command = apply->command;
    if (command->principal.len == 0 || !store_is_closed(apply->store))
        return lapse_ok();
    if ((apply->spec->flags & CMD_ADMITS_ACCESS) == 0 && store_serves(apply->store, command->principal))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, CLUSTER_IS_CLOSED);
}

lapse_result epochs_validate(const struct command *command, struct lapse_error *error)
{
    const uint64_t epoch =
        command->type == COMMAND_BEGIN_EPOCH ? command->begin_epoch.epoch : command->open_cluster.epoch;
    if (epoch == 0 || epoch > INT64_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "epoch must be between 1 and 2^63-1");
    if (command->type == COMMAND_BEGIN_EPOCH && command->begin_epoch.recovery_operator.len > 0) {
        lapse_result result = principal_validate(command->begin_epoch.recovery_operator, "operator", error);
        if (!lapse_is_ok(result))
            return result;
    }
    if (command->type == COMMAND_OPEN_CLUSTER && command->open_cluster.signature.len != 0 &&
        command->open_cluster.signature.len != EPOCH_SIGNATURE_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the signature must have %d bytes", EPOCH_SIGNATURE_BYTES);
    return lapse_ok();
}

static void put_start(struct apply *apply, enum store_event_type type, const struct epoch_start *start)
{
    struct buf *scratch = &apply->store->scratch;
    struct wire_writer writer = wire_writer(scratch);
    buf_clear(scratch);
    epoch_start_write(&writer, start);
    CHECK(!writer.failed);
    objects_publish(apply, type, &(struct object){OBJECT_CLUSTER, slice_str(CLUSTER_EPOCH), buf_slice(scratch), 0});
}

lapse_result epochs_apply_begin(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    const struct chain_head head = store->chain;
    const struct epoch_start start = {.cluster = store_cluster(store),
                                      .epoch = command->begin_epoch.epoch,
                                      .revision = store->revision,
                                      .hash = slice_of(head.hash, sizeof head.hash),
                                      .time_ms = apply->now_ms,
                                      .opened_by = command->begin_epoch.recovery_operator};
    if (command->begin_epoch.epoch >> 32 <= store->epoch >> 32)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "the cluster has already reached that epoch");
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    store->epoch = command->begin_epoch.epoch;
    /* Remove the leader preference and the members, because they name the nodes of the cluster before the restore. */
    objects_discard(store, OBJECT_CLUSTER, slice_str(CLUSTER_PREFERENCE));
    objects_discard(store, OBJECT_CLUSTER, slice_str(CLUSTER_MEMBERS));
    if (command->begin_epoch.recovery_operator.len > 0)
        roles_set(&store->roles, command->begin_epoch.recovery_operator,
                  roles_bound(&store->roles, command->begin_epoch.recovery_operator) | ROLE_OPERATOR,
                  roles_scope(&store->roles, command->begin_epoch.recovery_operator), &store->digest);
    /* The logins of earlier epochs are invalid, so their tokens are too, even if the grants are kept. */
    tokens_expire_logins(store, apply->now_ms);
    put_start(apply, STORE_EVENT_EPOCH_STARTED, &start);
    apply->outcome->revision = store->revision;
    if (command->begin_epoch.recovery_operator.len > 0)
        role_expiries_renew(apply, command->begin_epoch.recovery_operator);
    points_register_unknown(apply, slice_str(RESTORE_PRINCIPAL));
    if (!command->begin_epoch.keep_grants) {
        const struct bulk_revocation all = {.filter = {.resource = slice_str("*")},
                                            .by = slice_str(RESTORE_PRINCIPAL),
                                            .reason = apply->command->begin_epoch.reason};
        bulk_revocations_begin(apply, &all, false);
        tasks_stop_all(apply, all.by, all.reason);
    }
    return lapse_ok();
}

lapse_result epochs_apply_open(struct apply *apply)
{
    const struct command *command = apply->command;
    struct epoch_start start = {0};
    if (!store_epoch_start(apply->store, &start) || start.epoch != command->open_cluster.epoch)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "cannot open the cluster: the epoch does not match, or the cluster was not restored; check "
                          "`lapse cluster status`");
    if (start.opened_ms != 0 &&
        (command->open_cluster.signature.len == 0 || slice_equal(start.signature, command->open_cluster.signature)))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "the cluster is already open");
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    start.opened_ms = start.opened_ms == 0 ? apply->now_ms : start.opened_ms;
    start.opened_by = command->principal;
    start.signature = command->open_cluster.signature;
    put_start(apply, STORE_EVENT_CLUSTER_OPENED, &start);
    apply->outcome->revision = apply->store->revision;
    return lapse_ok();
}
