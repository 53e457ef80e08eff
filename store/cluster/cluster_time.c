/* What happens when cluster time is wrong.
 *
 *                                 .--MARK_TIME_UNVERIFIED--> in doubt --SET_TIME--> later than it was: set forward
 *   all machines started anew ----'                                  \
 *   it is ahead of real time -------------------------------SET_TIME--+-> earlier: at half speed until real time is there
 *
 * It never goes back. It is set forward only while it is in doubt: otherwise enforcement points rely on it. In doubt
 * nothing is allowed and no point has a promise, so no point does.
 *
 * While it runs slowly, durations are shortened, so that they last as long in real time as the caller meant. */
#include "store/cluster/cluster_time.h"

#include <stdlib.h>

#include "proto/model.h"
#include "store/changes/objects.h"
#include "store/grants/bulk_revocations.h"

/* Nobody types the time more exactly. */
#define RIGHT_MS 2000

/* --- the object --------------------------------------------------------------------------------------------------- */

const char *cluster_time_check(const struct store *store, struct slice value)
{
    struct cluster_time time = {0};
    (void)store;
    return cluster_time_read(value, &time) ? NULL : "bad state of the clock";
}

static void change(struct apply *apply, enum store_event_type type, const struct cluster_time *time)
{
    struct buf *scratch = &apply->store->scratch;
    struct wire_writer writer = wire_writer(scratch);
    buf_clear(scratch);
    cluster_time_write(&writer, time);
    CHECK(!writer.failed);
    objects_publish(apply, type, &(struct object){OBJECT_CLUSTER, slice_str(CLUSTER_TIME), buf_slice(scratch), 0});
    apply->outcome->revision = apply->store->revision;
}

/* --- commands ----------------------------------------------------------------------------------------------------- */

lapse_result cluster_time_validate(const struct command *command, struct lapse_error *error)
{
    if (command->set_time.time_ms <= 0 || command->set_time.time_ms > CLUSTER_TIME_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "the time must be in milliseconds since 1970, and not so far ahead");
    if (command->set_time.grants > TIME_GRANTS_REVOKE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "grants are kept, or they end");
    return lapse_ok();
}

static lapse_result doubt(struct apply *apply)
{
    struct cluster_time time = apply->store->cluster_time;
    if (time.unverified)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "cluster time is in doubt already");
    time.unverified = true;
    if (apply_acts(apply, lapse_ok()))
        change(apply, STORE_EVENT_TIME_UNVERIFIED, &time);
    return lapse_ok();
}

/* Until when it runs at half speed to lose what it is ahead. 0: it isn't ahead. */
static int64_t slow_until(int64_t now_ms, int64_t ahead_ms)
{
    if (ahead_ms <= RIGHT_MS)
        return 0;
    return ahead_ms < CLUSTER_TIME_MS_MAX - now_ms ? now_ms + ahead_ms : CLUSTER_TIME_MS_MAX;
}

static lapse_result check_running(struct apply *apply, int64_t ahead_ms)
{
    int64_t slow_until_ms = apply->store->cluster_time.slow_until_ms;
    bool is_slow = slow_until_ms > apply->now_ms;
    if (apply->command->principal.len == 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "cluster time is known already");
    if (is_slow && apply->command->set_time.grants != TIME_GRANTS_REVOKE &&
        llabs(slow_until(apply->now_ms, ahead_ms) - slow_until_ms) <= RIGHT_MS)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "cluster time runs slower already, until it is right: wait");
    if (is_slow) /* by a mistake, perhaps: it ends, or another difference counts */
        return lapse_ok();
    if (ahead_ms < -RIGHT_MS)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "cluster time is %lld s behind that, and can't be set forward while enforcement points count "
                          "on it: see \"Wrong clocks\" in OPERATIONS.md",
                          (long long)(-ahead_ms / 1000));
    if (ahead_ms <= RIGHT_MS)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "cluster time is right already");
    return lapse_ok();
}

static const struct bulk_revocation all_grants = {.filter = {.resource = {(const uint8_t *)"*", 1}},
                                                  .reason = {(const uint8_t *)"cluster time was ahead", 22}};

/* Whoever slows the clock says what becomes of the grants in force: no access gets longer without a decision. */
static lapse_result check_grants(struct apply *apply, int64_t ahead_ms)
{
    const struct store *store = apply->store;
    const struct command *command = apply->command;
    if (ahead_ms <= RIGHT_MS || command->principal.len == 0 || command->set_time.grants == TIME_GRANTS_KEEP)
        return lapse_ok();
    if (command->set_time.grants == TIME_GRANTS_REVOKE)
        return bulk_revocations_have_room(apply, &all_grants.filter);
    if (store->states[GRANT_ACTIVE] + store->states[GRANT_APPROVED] == 0)
        return lapse_ok();
    return lapse_fail(
        apply_error(apply), LAPSE_FAILED_PRECONDITION,
        "cluster time is %lld s ahead: while it runs slower, grants in force last longer, by up to as much. "
        "Say whether they are kept or end: --keep-grants or --revoke-grants",
        (long long)(ahead_ms / 1000));
}

static lapse_result set(struct apply *apply)
{
    struct store *store = apply->store;
    int64_t time_ms = apply->command->set_time.time_ms, ahead_ms = apply->now_ms - time_ms;
    lapse_result result = store->cluster_time.unverified ? lapse_ok() : check_running(apply, ahead_ms);
    if (lapse_is_ok(result))
        result = check_grants(apply, ahead_ms);
    if (!apply_acts(apply, result))
        return result;
    if (ahead_ms < 0 && store->cluster_time.unverified)
        store->time_ms = apply->now_ms = time_ms;
    change(apply, STORE_EVENT_TIME_SET, &(struct cluster_time){.slow_until_ms = slow_until(apply->now_ms, ahead_ms)});
    if (apply->command->set_time.grants == TIME_GRANTS_REVOKE) {
        struct bulk_revocation all = all_grants;
        all.by = apply->command->principal;
        bulk_revocations_begin(apply, &all, false);
    }
    return lapse_ok();
}

lapse_result cluster_time_apply(struct apply *apply)
{
    return apply->command->type == COMMAND_MARK_TIME_UNVERIFIED ? doubt(apply) : set(apply);
}
