#include "store/enforcement/verification.h"

#include "proto/command/filter.h"
#include "store/changes/events.h"
#include "store/enforcement/barrier_steps.h"

static struct store_filter filter_of(const struct command *command)
{
    return (struct store_filter){.requester = command->verify_revocations.requester};
}

lapse_result verification_validate(const struct command *command, struct lapse_error *error)
{
    const struct store_filter filter = filter_of(command);
    return filter_is_empty(&filter) ? lapse_ok() : filter_validate(&filter, error);
}

lapse_result verification_apply(struct apply *apply)
{
    const struct selector selector = {.kind = SELECT_REVOKED, .filter = filter_of(apply->command)};
    const struct verification verification = {selector.filter.requester};
    /* The selected grants already count as revoked, but the enforcement points have not received their events. */
    if (apply->store->bulk_revocations.n > 0)
        return lapse_fail(apply_error(apply), LAPSE_UNAVAILABLE,
                          "cannot verify revocations while a bulk revocation is in progress; retry in a moment");
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    apply->outcome->revision = apply->store->revision + 1;
    barrier_announce(apply, apply->outcome->revision, slice_str("*"));
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_VERIFICATION_STARTED, .verification = &verification});
    barrier_open_scope(apply, slice_str("*"), &selector);
    return lapse_ok();
}
