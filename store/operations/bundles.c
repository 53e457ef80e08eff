/* Applies a command to several members of a bundle (docs/design/store.md#bundles).
 *
 *   split into one single-grant command per member --> check all of them --> carry out all of them
 *
 * The handlers for single grants perform every check, so a bundle bypasses no rule. A grant cannot be rolled back, so
 * no member may change the outcome of a later member's checks. The limits therefore count the planned members, and a
 * bundle has no admin role, no break-glass grant and no grant of a task. */
#include "store/operations/bundles.h"

#include <stdlib.h>

#include "proto/model.h"
#include "proto/policy/admin_roles.h"
#include "store/lookup/extensions.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/rules.h"
#include "store/operations/apply_approve.h"
#include "store/operations/apply_end.h"
#include "store/operations/apply_request.h"
#include "store/operations/presenters.h"

/* --- Errors ------------------------------------------------------------------------------------------------------- */

static lapse_result prefix_error(struct slice name, struct lapse_error *error)
{
    const struct lapse_error cause = *error;
    return lapse_fail(error, cause.code, "%.*s: %s", TRUNCATED(name), cause.message);
}

static bool may_caller_read(const struct apply *apply, const struct grant *grant)
{
    const struct slice caller = apply->command->principal;
    const uint32_t roles = store_roles_of_login(apply->store, caller, apply->command->login);
    return (roles & (ROLE_APPROVER | ROLE_OPERATOR | ROLE_AUDITOR)) != 0 || slice_equal(caller, grant->subject) ||
           slice_equal(caller, grant->requester) || slice_equal(caller, grant->responsible);
}

/* Prefixes the command's error with the resource of a stored member, or with its ID if the caller may not read it. */
static lapse_result fail_for_member(struct apply *apply, struct grant_id id)
{
    struct grant grant;
    char text[GRANT_ID_TEXT_SIZE];
    grant_id_format(id, text);
    const bool is_readable = store_get(apply->store, id, &grant) && may_caller_read(apply, &grant);
    return prefix_error(is_readable ? grant.resource : slice_str(text), apply_error(apply));
}

/* Rejects stored grants that are not all members of one bundle. The handlers reject a grant that is not stored. */
static lapse_result check_same_bundle(struct apply *apply, const struct grant_id *ids, uint32_t n)
{
    struct grant_id bundle = {{0}};
    for (uint32_t i = 0; i < n; i++) {
        struct grant terms;
        char text[GRANT_ID_TEXT_SIZE];
        const uint32_t slot = slot_find(apply->store, ids[i]);
        if (slot == 0)
            continue;
        slot_read_shared(apply->store, slot, &terms);
        if (grant_id_is_zero(bundle))
            bundle = terms.bundle_id;
        if (terms.bundle_size > 0 && grant_id_compare(bundle, terms.bundle_id) == 0)
            continue;
        grant_id_format(ids[i], text);
        return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                          "grant %s was not requested together with the others; use a separate call for it", text);
    }
    return lapse_ok();
}

/* --- REQUEST ------------------------------------------------------------------------------------------------------ */

/* Fills `member` with the request for the member at `position`, counted from 0. */
static void split_request(const struct command *whole, const struct request_items *more, uint32_t position,
                          struct command *member)
{
    *member = *whole;
    member->request.more = (struct slice){0};
    member->request.grant = bundle_member_id(whole->request.grant, position);
    if (position > 0)
        request_item_apply(&more->items[position - 1], &member->request.terms);
}

static lapse_result validate_member(const struct command *whole, const struct request_items *more, uint32_t position,
                                    struct lapse_error *error)
{
    struct command member;
    split_request(whole, more, position, &member);
    const struct grant *first = &whole->request.terms, *terms = &member.request.terms;
    if (grant_id_is_zero(terms->extends) != grant_id_is_zero(first->extends))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a request cannot combine extensions with new resources; send two requests");
    if (grant_id_is_zero(member.request.grant))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "grant ID is missing");
    lapse_result result = request_validate(&member, error);
    if (lapse_is_ok(result) && admin_role_of_resource(terms->resource) != 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "a role cannot be requested together with other resources; request it separately");
    for (uint32_t i = 0; i < position && lapse_is_ok(result); i++)
        if (slice_equal(terms->resource, i == 0 ? first->resource : more->items[i - 1].resource) &&
            grant_id_compare(terms->extends, i == 0 ? first->extends : more->items[i - 1].extends) == 0)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the request names this %s twice; remove one",
                                grant_id_is_zero(terms->extends) ? "resource" : "grant");
    /* The error contains the resource only if it is valid, and therefore printable. */
    if (lapse_is_ok(result) || error == NULL || !grant_id_is_zero(terms->extends))
        return result;
    if (lapse_is_ok(resource_validate(terms->resource, true, NULL)))
        return prefix_error(terms->resource, error);
    char name[32] = "";
    cstr_append(name, sizeof name, "resource %u", position + 1);
    return prefix_error(slice_str(name), error);
}

lapse_result bundles_validate_request(const struct command *command, struct lapse_error *error)
{
    if (command->request.more.len == 0)
        return request_validate(command, error);
    struct request_items more = {0};
    if (!request_items_read(command->request.more, &more))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a request must have 1 to %u well-formed resources",
                          LIMIT_BUNDLE_MEMBERS);
    if (command->request.terms.break_glass)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a break-glass request can have only one resource, because each grant needs its own review; "
                          "request them separately");
    if (command->request.terms.requested_via.len > 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a request with a presenter can have only one resource; request them separately");
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i <= more.n_items && lapse_is_ok(result); i++)
        result = validate_member(command, &more, i, error);
    return result;
}

/* A member between its checks and its creation. */
struct member_request {
    struct command command;
    struct apply apply;
    struct request_plan plan;
    struct buf terms; /* The encoded parameters, which `plan.terms` borrows. */
    char eligibility[LIMIT_OBJECT_NAME + 1];
};

/* Copies the strings that the plan borrows from the store, because the other members overwrite them. */
static void detach_plan(struct member_request *member)
{
    struct wire_writer writer = wire_writer(&member->terms);
    terms_write(&writer, &member->plan.terms);
    member->plan.terms = (struct grant){0};
    CHECK(!writer.failed && terms_read(buf_slice(&member->terms), &member->plan.terms));
    CHECK(slice_to_cstr(member->apply.eligibility, member->eligibility, sizeof member->eligibility));
    member->apply.eligibility = slice_str(member->eligibility);
}

static lapse_result prepare_members(struct apply *apply, const struct request_items *more,
                                    struct member_request *members, struct planned_grant *planned)
{
    const uint32_t n = 1 + more->n_items;
    struct grant_id extended[LIMIT_BUNDLE_MEMBERS];
    for (uint32_t i = 0; i < n; i++) {
        struct member_request *member = &members[i];
        struct grant *terms = &member->command.request.terms;
        split_request(apply->command, more, i, &member->command);
        terms->bundle_id = apply->command->request.grant;
        terms->bundle_size = n;
        extended[i] = terms->extends;
        member->apply = *apply;
        member->apply.command = &member->command;
        member->apply.bundle_size = n;
        member->apply.planned = planned;
        member->apply.n_planned = i;
        if (!lapse_is_ok(request_prepare(&member->apply, &member->plan)))
            return grant_id_is_zero(terms->extends) ? prefix_error(terms->resource, apply_error(apply))
                                                    : fail_for_member(apply, terms->extends);
        detach_plan(member);
        planned[i] = (struct planned_grant){.resource = member->plan.terms.resource,
                                            .policy = member->plan.terms.policy,
                                            .extends = terms->extends,
                                            .is_pending = !member->plan.is_decided || member->apply.waits};
    }
    /* Grants of one bundle have one subject and different resources, as the limits assume of the planned members. */
    return grant_id_is_zero(extended[0]) ? lapse_ok() : check_same_bundle(apply, extended, n);
}

static lapse_result request_members(struct apply *apply)
{
    struct request_items more = {0};
    struct planned_grant planned[LIMIT_BUNDLE_MEMBERS];
    CHECK(request_items_read(apply->command->request.more, &more));
    const uint32_t n = 1 + more.n_items;
    struct member_request *members = mem_calloc(n, sizeof *members);
    for (uint32_t i = 0; i < n; i++)
        buf_init(&members[i].terms, LIMIT_COMMAND_BYTES);
    const lapse_result result = prepare_members(apply, &more, members, planned);
    for (uint32_t i = 0; i < n && apply_acts(apply, result); i++)
        request_carry_out(&members[i].apply, &members[i].plan);
    for (uint32_t i = 0; i < n; i++)
        buf_free(&members[i].terms);
    free(members);
    return result;
}

lapse_result bundles_apply_request(struct apply *apply)
{
    return apply->command->request.more.len == 0 ? presenters_request(apply) : request_members(apply);
}

/* --- APPROVE, DENY and COMPLETE ----------------------------------------------------------------------------------- */

/* Reads all IDs of a command whose `more_grants` has a valid length, and returns their number. */
static uint32_t read_ids(const struct command *command, struct grant_id ids[LIMIT_BUNDLE_MEMBERS])
{
    const struct slice more = command_get_more_grants(command);
    ids[0] = command_get_grant(command);
    memcpy(&ids[1], more.data, more.len);
    return 1 + (uint32_t)(more.len / sizeof ids[0]);
}

lapse_result bundles_validate_change(const struct command *command, struct lapse_error *error)
{
    struct grant_id ids[LIMIT_BUNDLE_MEMBERS];
    const size_t len = command_get_more_grants(command).len;
    const lapse_result result = command->type == COMMAND_APPROVE ? approve_validate(command, error) : lapse_ok();
    if (len == 0 || !lapse_is_ok(result))
        return result;
    if (len % sizeof ids[0] != 0 || len / sizeof ids[0] >= LIMIT_BUNDLE_MEMBERS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a call must name 1 to %u grants", LIMIT_BUNDLE_MEMBERS);
    for (uint32_t i = 1, n = read_ids(command, ids); i < n; i++)
        for (uint32_t earlier = 0; earlier < i; earlier++)
            if (grant_id_compare(ids[i], ids[earlier]) == 0)
                return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the call names a grant twice; remove the duplicate");
    return lapse_ok();
}

static lapse_result apply_single(struct apply *apply)
{
    return apply->command->type == COMMAND_APPROVE ? apply_approve(apply) : apply_end(apply);
}

/* Returns the member's state, or GRANT_NONE if it is not stored. */
static int member_state(const struct apply *apply, struct grant_id id)
{
    const uint32_t slot = slot_find(apply->store, id);
    return slot == 0 ? GRANT_NONE : (int)state_at(apply->store, slot, apply->now_ms);
}

/* Returns true if the member no longer needs the command. It must not prevent the other members from ending. */
static bool is_skipped(const struct apply *apply, struct grant_id id)
{
    const int state = member_state(apply, id);
    if (apply->command->type == COMMAND_COMPLETE)
        return state == GRANT_NONE || grant_state_is_ended((enum grant_state)state);
    return apply->command->type == COMMAND_DENY && state != GRANT_PENDING;
}

/* Returns an active grant of the member's series of extensions, or else the member. */
static struct grant_id find_active_in_series(const struct apply *apply, struct grant_id id)
{
    uint32_t others[LIMIT_EXTENSIONS];
    const uint32_t slot = slot_find(apply->store, id);
    for (uint32_t i = 0, n = slot == 0 ? 0 : extension_others(apply, slot, others); i < n; i++)
        if (state_at(apply->store, others[i], apply->now_ms) == GRANT_ACTIVE)
            return store_record(apply->store, others[i])->id;
    return id;
}

/* Replaces each member whose access another grant of its series provides, so that COMPLETE ends that access too. If no
 * member is active, the pending and the denied extensions stay, because the call then only withdraws a request. */
static void follow_extensions(const struct apply *apply, struct grant_id *ids, uint32_t n)
{
    bool has_active = false;
    for (uint32_t i = 0; i < n; i++)
        has_active |= member_state(apply, ids[i]) == GRANT_ACTIVE;
    for (uint32_t i = 0; i < n; i++) {
        const int state = member_state(apply, ids[i]);
        if (state != GRANT_ACTIVE && (has_active || state == GRANT_EXPIRED))
            ids[i] = find_active_in_series(apply, ids[i]);
    }
}

/* Runs the command for one member. COMPLETE becomes CANCEL for a member that has not started. */
static lapse_result apply_to_member(const struct apply *whole, struct grant_id id, bool is_dry_run)
{
    const int state = member_state(whole, id);
    struct command command = *whole->command;
    struct apply apply = *whole;
    command_set_more_grants(&command, (struct slice){0});
    if (command.type == COMMAND_COMPLETE && (state == GRANT_PENDING || state == GRANT_APPROVED)) {
        command.type = COMMAND_CANCEL;
        command_set_reason(&command, command_get_reason(whole->command));
    }
    command_set_grant(&command, id);
    apply.command = &command;
    apply.is_dry_run = is_dry_run;
    return apply_single(&apply);
}

static lapse_result change_members(struct apply *apply)
{
    struct grant_id ids[LIMIT_BUNDLE_MEMBERS], selected[LIMIT_BUNDLE_MEMBERS];
    const uint32_t n_ids = read_ids(apply->command, ids);
    uint32_t n = 0;
    memcpy(selected, ids, n_ids * sizeof ids[0]);
    if (apply->command->type == COMMAND_COMPLETE)
        follow_extensions(apply, selected, n_ids);
    for (uint32_t i = 0; i < n_ids; i++)
        if (!is_skipped(apply, selected[i]))
            selected[n++] = selected[i];
    if (n == 0) /* The handler reports why the first member cannot be changed. */
        selected[n++] = ids[0];
    for (uint32_t i = 0; i < n; i++)
        if (!lapse_is_ok(apply_to_member(apply, selected[i], true)))
            return fail_for_member(apply, selected[i]);
    const lapse_result result = check_same_bundle(apply, ids, n_ids);
    if (!apply_acts(apply, result))
        return result;
    for (uint32_t i = 0; i < n; i++)
        CHECK(lapse_is_ok(apply_to_member(apply, selected[i], false)));
    return result;
}

lapse_result bundles_apply_change(struct apply *apply)
{
    return command_get_more_grants(apply->command).len == 0 ? apply_single(apply) : change_members(apply);
}
