/* Converts requests field by field, in the order of the schema. The sizes of the generated arrays enforce the limits,
 * so the limits are not checked again here. A test compares those sizes with the limits.h headers. */
#include "proto/api/convert.h"

#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "proto/command/event.h"
#include "proto/model.h"

/* --- IDs, bindings and filters ------------------------------------------------------------------------------------ */

/* Parses a grant ID. An empty string yields the zero ID. */
static lapse_result borrow_id(const char *text, const char *field, struct grant_id *id, struct lapse_error *error)
{
    struct grant_id parsed = {{0}};
    if (text[0] != '\0' && !lapse_is_ok(grant_id_parse(slice_str(text), &parsed)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s is not a grant ID: expected 26 characters, such as 01JD8Z5M3N0V6Q2R4T8W9X1Y7Z", field);
    *id = parsed;
    return lapse_ok();
}

static void borrow_binding(const lapse_v1_Binding *message, struct grant_binding *binding)
{
    binding->spiffe_id = slice_str(message->spiffe_id);
    binding->certificate_sha256 = slice_of(message->certificate_sha256.bytes, message->certificate_sha256.size);
    binding->n_networks = message->networks_count;
    for (uint32_t i = 0; i < message->networks_count; i++)
        binding->networks[i] = slice_str(message->networks[i]);
}

static bool state_is_known(lapse_v1_GrantState state)
{
    return (int)state >= GRANT_PENDING && (int)state <= GRANT_TIMED_OUT;
}

lapse_result proto_filter_borrow(const lapse_v1_Filter *message, struct store_filter *filter, struct lapse_error *error)
{
    struct store_filter found = {.policy_version = message->policy_version};
    lapse_result result = lapse_ok();
#define BORROW(name) found.name = slice_str(message->name);
#define PARSE(name) result = lapse_is_ok(result) ? borrow_id(message->name, #name, &found.name, error) : result;
    FILTER_STRINGS(BORROW)
    FILTER_IDS(PARSE)
#undef BORROW
#undef PARSE
    if (!lapse_is_ok(result))
        return result;
    for (pb_size_t i = 0; i < message->states_count; i++) {
        if (!state_is_known(message->states[i]))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "state %d is unknown: use a value of lapse.v1.GrantState",
                              (int)message->states[i]);
        found.states |= 1u << message->states[i];
    }
    *filter = found;
    return lapse_ok();
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static int compare_label_keys(const void *a, const void *b)
{
    return slice_compare(((const struct grant_label *)a)->key, ((const struct grant_label *)b)->key);
}

/* Stores the sorted, unique actions in `unique`, and returns their number. */
static uint32_t borrow_actions(const char (*actions)[LIMIT_ACTION + 1], pb_size_t count, struct slice *unique)
{
    struct slice sorted[LIMIT_ACTIONS];
    uint32_t n = 0;
    for (pb_size_t i = 0; i < count; i++)
        sorted[i] = slice_str(actions[i]);
    qsort(sorted, count, sizeof sorted[0], compare_slices);
    for (pb_size_t i = 0; i < count; i++)
        if (i == 0 || !slice_equal(sorted[i], sorted[i - 1]))
            unique[n++] = sorted[i];
    return n;
}

lapse_result proto_request_encode_more(const lapse_v1_RequestRequest *message, struct buf *out,
                                       struct lapse_error *error)
{
    _Static_assert(ARRAY_LEN(message->more) == LIMIT_BUNDLE_MEMBERS - 1, "grants.options must match the limit");
    struct wire_writer writer = wire_writer(out);
    for (pb_size_t i = 0; i < message->more_count; i++) {
        const lapse_v1_RequestItem *from = &message->more[i];
        struct request_item item = {.resource = slice_str(from->resource)};
        lapse_result result = borrow_id(from->extends, "more.extends", &item.extends, error);
        if (!lapse_is_ok(result))
            return result;
        if (item.resource.len == 0 && grant_id_is_zero(item.extends))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "resource %u is missing; specify it or remove the item",
                              i + 2u);
        item.n_actions = from->actions_count > 0
                             ? borrow_actions(from->actions, from->actions_count, item.actions)
                             : borrow_actions(message->actions, message->actions_count, item.actions);
        request_item_put(&writer, DISK_REQUEST_ITEMS_ITEMS, &item);
    }
    CHECK(!writer.failed);
    return lapse_ok();
}

lapse_result proto_request_borrow(const lapse_v1_RequestRequest *message, struct command *command,
                                  struct lapse_error *error)
{
    struct grant_id parent, extends, task_id;
    lapse_result result = borrow_id(message->parent, "parent", &parent, error);
    if (lapse_is_ok(result))
        result = borrow_id(message->extends, "extends", &extends, error);
    if (lapse_is_ok(result))
        result = borrow_id(message->task_id, "task_id", &task_id, error);
    if (!lapse_is_ok(result))
        return result;
    memset(command, 0, sizeof *command);
    command->type = COMMAND_REQUEST;
    struct grant *terms = &command->request.terms;
    terms->parent = parent;
    terms->extends = extends;
    terms->task_id = task_id;
    terms->subject = slice_str(message->subject);
    terms->resource = slice_str(message->resource);
    terms->justification = slice_str(message->justification);
#define BORROW_STRING(name, max, ...)                                                                                  \
    _Static_assert(sizeof message->name > (max), #name " needs a greater max_size in grants.options");                 \
    terms->name = slice_str(message->name);
#define COPY_NUMBER(name, ...) terms->name = message->name;
    GRANT_STRINGS(BORROW_STRING)
    GRANT_NUMBERS(COPY_NUMBER)
    terms->duration_ms = message->duration_ms;
    terms->deadline_ms = message->deadline_ms;
    terms->not_before_ms = message->not_before_ms;
    terms->pending_until_ms = message->pending_until_ms;
    terms->max_uses = message->max_uses;
    terms->policy = slice_str(message->policy);
    terms->responsible = slice_str(message->responsible);
    terms->break_glass = message->break_glass;
    terms->n_actions = borrow_actions(message->actions, message->actions_count, terms->actions);
    terms->n_labels = message->labels_count;
    for (uint32_t i = 0; i < message->labels_count; i++)
        terms->labels[i] = (struct grant_label){slice_str(message->labels[i].key), slice_str(message->labels[i].value)};
    qsort(terms->labels, terms->n_labels, sizeof terms->labels[0], compare_label_keys);
    if (message->has_binding)
        borrow_binding(&message->binding, &terms->binding);
    return lapse_ok();
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

static uint32_t role_of_name(const char *name)
{
    for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
        if (strcmp(name, role_name(role)) == 0)
            return role;
    return 0;
}

lapse_result proto_roles_borrow(const lapse_v1_RoleBinding *message, uint32_t *roles, struct lapse_error *error)
{
    uint32_t found = 0;
    for (pb_size_t i = 0; i < message->roles_count; i++) {
        uint32_t role = role_of_name(message->roles[i]);
        if (role == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "'%s' is not a role: use requester, approver, operator, auditor, enforcer or prober",
                              message->roles[i]);
        found |= role;
    }
    *roles = found;
    return lapse_ok();
}
