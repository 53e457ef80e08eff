#include "tests/unit/proto/api/convert_fixture.h"

#include <stdio.h>

#include "base/check.h"
#include "proto/limits.h"
#include "store/store.h"
#include "tests/unit/watch_event.h"

/* --- conversion of plain structs to generated structs ------------------------------------------------------------- */

/* Records the first failure, so that a message can be filled completely and checked once. */
struct filler {
    const char *too_long; /* The first field that did not fit. */
};

static void put_text(struct filler *filler, const char *field, struct slice value, char *out, size_t size)
{
    if (!slice_to_cstr(value, out, size) && filler->too_long == NULL)
        filler->too_long = field;
}

static uint32_t put_count(struct filler *filler, const char *field, uint32_t n, size_t max)
{
    if (n <= max)
        return n;
    if (filler->too_long == NULL)
        filler->too_long = field;
    return (uint32_t)max;
}

static lapse_result fill_result(const struct filler *filler, struct lapse_error *error)
{
    if (filler->too_long == NULL)
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is longer than Lapse allows", filler->too_long);
}

#define PUT_TEXT(filler, value, member) put_text((filler), #member, (value), (member), sizeof(member))

static void put_id(struct grant_id id, char text[GRANT_ID_TEXT_SIZE])
{
    text[0] = '\0';
    if (!grant_id_is_zero(id))
        grant_id_format(id, text);
}

static void put_hash(struct filler *filler, struct slice hash, void *bytes, pb_size_t *size)
{
    if (hash.len > 32) {
        filler->too_long = "certificate_sha256";
        return;
    }
    *size = (pb_size_t)hash.len;
    if (hash.len > 0)
        memcpy(bytes, hash.data, hash.len);
}

static bool binding_is_empty(const struct grant_binding *binding)
{
    return binding->spiffe_id.len == 0 && binding->certificate_sha256.len == 0 && binding->n_networks == 0;
}

static void fill_binding(struct filler *filler, const struct grant_binding *binding, lapse_v1_Binding *out)
{
    PUT_TEXT(filler, binding->spiffe_id, out->spiffe_id);
    put_hash(filler, binding->certificate_sha256, out->certificate_sha256.bytes, &out->certificate_sha256.size);
    out->networks_count = (pb_size_t)put_count(filler, "networks", binding->n_networks, ARRAY_LEN(out->networks));
    for (uint32_t i = 0; i < out->networks_count; i++)
        PUT_TEXT(filler, binding->networks[i], out->networks[i]);
}

static void fill_lists(struct filler *filler, const struct grant *grant, lapse_v1_Grant *out)
{
    out->actions_count = (pb_size_t)put_count(filler, "actions", grant->n_actions, ARRAY_LEN(out->actions));
    for (uint32_t i = 0; i < out->actions_count; i++)
        PUT_TEXT(filler, grant->actions[i], out->actions[i]);
    out->approvals_count = (pb_size_t)put_count(filler, "approvals", grant->n_approvals, ARRAY_LEN(out->approvals));
    for (uint32_t i = 0; i < out->approvals_count; i++) {
        PUT_TEXT(filler, grant->approvals[i].approver, out->approvals[i].approver);
        out->approvals[i].time_ms = grant->approvals[i].time_ms;
        PUT_TEXT(filler, grant->approvals[i].comment, out->approvals[i].comment);
        out->approvals[i].revision = grant->approvals[i].revision;
    }
    out->labels_count = (pb_size_t)put_count(filler, "labels", grant->n_labels, ARRAY_LEN(out->labels));
    for (uint32_t i = 0; i < out->labels_count; i++) {
        PUT_TEXT(filler, grant->labels[i].key, out->labels[i].key);
        PUT_TEXT(filler, grant->labels[i].value, out->labels[i].value);
    }
    out->steps_count = (pb_size_t)put_count(filler, "steps", grant->n_steps, ARRAY_LEN(out->steps));
    for (uint32_t i = 0; i < out->steps_count; i++) {
        out->steps[i].count = grant->steps[i].count;
        PUT_TEXT(filler, grant->steps[i].approvers, out->steps[i].approvers);
    }
}

static void fill_strings(struct filler *filler, const struct grant *grant, lapse_v1_Grant *out)
{
    PUT_TEXT(filler, grant->subject, out->subject);
    PUT_TEXT(filler, grant->resource, out->resource);
    PUT_TEXT(filler, grant->justification, out->justification);
    PUT_TEXT(filler, grant->ticket, out->ticket);
    PUT_TEXT(filler, grant->task, out->task);
    PUT_TEXT(filler, grant->requester, out->requester);
    PUT_TEXT(filler, grant->policy, out->policy);
    PUT_TEXT(filler, grant->ended_by, out->ended_by);
    PUT_TEXT(filler, grant->reason, out->reason);
    PUT_TEXT(filler, grant->rule, out->rule);
    PUT_TEXT(filler, grant->reviewers, out->reviewers);
    put_hash(filler, grant->token_sha256, out->token_sha256.bytes, &out->token_sha256.size);
    put_hash(filler, grant->token_login_key, out->token_login_key.bytes, &out->token_login_key.size);
}

/* Copies the numeric members that have the same name in both structs. */
#define COPY_NUMBERS(from, to)                                                                                         \
    do {                                                                                                               \
        (to)->policy_version = (from)->policy_version;                                                                 \
        (to)->break_glass = (from)->break_glass;                                                                       \
        (to)->automatic = (from)->automatic;                                                                           \
        (to)->self_approval = (from)->self_approval;                                                                   \
        (to)->needs_manual_approval = (from)->needs_manual_approval;                                                   \
        (to)->delegation_depth = (from)->delegation_depth;                                                             \
        (to)->review_within_ms = (from)->review_within_ms;                                                             \
        (to)->token_until_ms = (from)->token_until_ms;                                                                 \
        (to)->token_rule = (from)->token_rule;                                                                         \
        (to)->duration_ms = (from)->duration_ms;                                                                       \
        (to)->not_before_ms = (from)->not_before_ms;                                                                   \
        (to)->deadline_ms = (from)->deadline_ms;                                                                       \
        (to)->pending_until_ms = (from)->pending_until_ms;                                                             \
        (to)->max_uses = (from)->max_uses;                                                                             \
        (to)->uses = (from)->uses;                                                                                     \
        (to)->requested_ms = (from)->requested_ms;                                                                     \
        (to)->approved_ms = (from)->approved_ms;                                                                       \
        (to)->activated_ms = (from)->activated_ms;                                                                     \
        (to)->ended_ms = (from)->ended_ms;                                                                             \
        (to)->end_recorded_ms = (from)->end_recorded_ms;                                                               \
        (to)->access_started_ms = (from)->access_started_ms;                                                           \
        (to)->requested_revision = (from)->requested_revision;                                                         \
        (to)->approved_revision = (from)->approved_revision;                                                           \
        (to)->activated_revision = (from)->activated_revision;                                                         \
        (to)->ended_revision = (from)->ended_revision;                                                                 \
        (to)->revision = (from)->revision;                                                                             \
    } while (0)

static lapse_result grant_fill(const struct grant *grant, lapse_v1_Grant *out, struct lapse_error *error)
{
    struct filler filler = {NULL};
    memset(out, 0, sizeof *out);
    put_id(grant->id, out->id);
    put_id(grant->parent, out->parent);
    put_id(grant->extends, out->extends);
    out->state = (lapse_v1_GrantState)grant->state;
    fill_strings(&filler, grant, out);
    fill_lists(&filler, grant, out);
    out->has_binding = !binding_is_empty(&grant->binding);
    fill_binding(&filler, &grant->binding, &out->binding);
    COPY_NUMBERS(grant, out);
    return fill_result(&filler, error);
}

lapse_result filter_fill(const struct store_filter *filter, lapse_v1_Filter *out, struct lapse_error *error)
{
    struct filler filler = {NULL};
    memset(out, 0, sizeof *out);
    PUT_TEXT(&filler, filter->subject, out->subject);
    PUT_TEXT(&filler, filter->resource, out->resource);
    PUT_TEXT(&filler, filter->requester, out->requester);
    PUT_TEXT(&filler, filter->approver, out->approver);
    PUT_TEXT(&filler, filter->ticket, out->ticket);
    PUT_TEXT(&filler, filter->policy, out->policy);
    put_id(filter->parent, out->parent);
    out->policy_version = filter->policy_version;
    PUT_TEXT(&filler, filter->binding, out->binding);
    PUT_TEXT(&filler, filter->label, out->label);
    PUT_TEXT(&filler, filter->person, out->person);
    for (int state = GRANT_PENDING; state <= GRANT_TIMED_OUT; state++)
        if (filter->states & 1u << state)
            out->states[out->states_count++] = (lapse_v1_GrantState)state;
    return fill_result(&filler, error);
}

/* --- test grants -------------------------------------------------------------------------------------------------- */

/* The seed is fixed, so every run tests the same grants. */
static uint64_t seed = 1;

uint64_t any(uint64_t below)
{
    seed = seed * 6364136223846793005u + 1442695040888963407u;
    return (seed >> 33) % below;
}

/* Returns a random position in a static pool of characters, from which test strings are taken. */
static const char *random_pool_position(void)
{
    static char characters[4096];
    if (characters[0] == '\0')
        for (size_t i = 0; i < sizeof characters; i++)
            characters[i] = (char)('a' + i % 26);
    return characters + any(1024);
}

struct slice text(size_t max)
{
    size_t lengths[] = {0, 1, max, any(max + 1)};
    return slice_of(random_pool_position(), lengths[any(4)]);
}

struct slice some_text(size_t max)
{
    struct slice some = text(max);
    return some.len > 0 ? some : slice_str("x");
}

int64_t number(void)
{
    static const int64_t numbers[] = {0, 1, 127, 128, 1767225600000, INT64_MAX, -1};
    return numbers[any(ARRAY_LEN(numbers))];
}

struct grant_id id(void)
{
    struct grant_id made = {{0}};
    if (any(3) > 0)
        for (size_t i = 0; i < sizeof made.bytes; i++)
            made.bytes[i] = (uint8_t)any(256);
    return made;
}

static void some_lists(struct grant *grant)
{
    grant->n_actions = (uint32_t)any(LIMIT_ACTIONS + 1);
    for (uint32_t i = 0; i < grant->n_actions; i++)
        grant->actions[i] = some_text(LIMIT_ACTION);
    grant->n_approvals = (uint32_t)any(LIMIT_APPROVALS + 1);
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        grant->approvals[i] = (struct grant_approval){text(LIMIT_PRINCIPAL), number(), text(LIMIT_REASON)};
    grant->n_labels = (uint32_t)any(LIMIT_LABELS + 1);
    for (uint32_t i = 0; i < grant->n_labels; i++)
        grant->labels[i] = (struct grant_label){text(LIMIT_LABEL_KEY), text(LIMIT_LABEL_VALUE)};
    if (any(2)) {
        grant->binding.spiffe_id = text(LIMIT_PRINCIPAL);
        grant->binding.certificate_sha256 = any(2) ? slice_str("0123456789abcdef0123456789abcdef") : slice_of(NULL, 0);
        grant->binding.n_networks = (uint32_t)any(LIMIT_NETWORKS + 1);
        for (uint32_t i = 0; i < grant->binding.n_networks; i++)
            grant->binding.networks[i] = some_text(LIMIT_NETWORK);
    }
}

struct grant some_grant(void)
{
    struct grant grant = {
        .id = id(),
        .parent = id(),
        .state = (enum grant_state)(GRANT_PENDING + any(10)),
        .subject = text(LIMIT_SUBJECT),
        .resource = text(LIMIT_RESOURCE),
        .justification = text(LIMIT_JUSTIFICATION),
        .ticket = text(LIMIT_TICKET),
        .task = text(LIMIT_TASK),
        .requester = text(LIMIT_PRINCIPAL),
        .policy = text(LIMIT_POLICY),
        .ended_by = text(LIMIT_PRINCIPAL),
        .reason = text(LIMIT_REASON),
        .policy_version = (uint64_t)number(),
        .break_glass = any(2),
        .duration_ms = number(),
        .not_before_ms = number(),
        .deadline_ms = number(),
        .pending_until_ms = number(),
        .max_uses = (uint32_t)number(),
        .uses = (uint32_t)number(),
        .requested_ms = number(),
        .approved_ms = number(),
        .activated_ms = number(),
        .ended_ms = number(),
        .end_recorded_ms = number(),
        .requested_revision = (uint64_t)number(),
        .approved_revision = (uint64_t)number(),
        .activated_revision = (uint64_t)number(),
        .ended_revision = (uint64_t)number(),
        .revision = (uint64_t)number(),
        .extends = id(),
        .access_started_ms = number(),
    };
    some_lists(&grant);
    return grant;
}

/* Returns a grant with the maximum number of actions, a justification of maximum length, and no empty list. */
struct grant full_grant(void)
{
    struct grant grant = {0};
    do {
        grant = some_grant();
    } while (grant.n_actions < LIMIT_ACTIONS || grant.n_labels == 0 || grant.n_approvals == 0 ||
             grant.binding.n_networks == 0);
    grant.justification = slice_of(random_pool_position(), LIMIT_JUSTIFICATION);
    return grant;
}

/* --- comparing ---------------------------------------------------------------------------------------------------- */

struct buf by_codec, by_hand;

void convert_begin(void)
{
    buf_init(&by_codec, 1 << 20);
    buf_init(&by_hand, 1 << 20);
}

void convert_end(void)
{
    buf_free(&by_codec);
    buf_free(&by_hand);
}

void encode(const pb_msgdesc_t *type, const void *message)
{
    buf_clear(&by_codec);
    expect(lapse_is_ok(proto_encode(type, message, &by_codec)));
}

void expect_same_bytes(lapse_result written)
{
    expect(lapse_is_ok(written));
    expect(slice_equal(buf_slice(&by_codec), buf_slice(&by_hand)), "%zu bytes by the codec, %zu by hand", by_codec.len,
           by_hand.len);
    buf_clear(&by_hand);
}

void fill(const struct grant *grant, lapse_v1_Grant *message)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(grant_fill(grant, message, &error)), "%s", error.message);
}

/* --- points and related messages ---------------------------------------------------------------------------------- */

struct random_id random_id(void)
{
    struct random_id made;
    for (size_t i = 0; i < sizeof made.bytes; i++)
        made.bytes[i] = (uint8_t)any(256);
    return made;
}

struct slice scope(void)
{
    static const char *const scopes[] = {"", "*", "db/prod/*", "db/prod/* vm/a web/x/*"};
    return slice_str(scopes[any(ARRAY_LEN(scopes))]);
}

static void fill_id(struct grant_id id, char text[GRANT_ID_TEXT_SIZE])
{
    if (!grant_id_is_zero(id))
        grant_id_format(id, text);
}

void fill_bytes(const struct random_id *id, void *bytes, pb_size_t *size)
{
    memcpy(bytes, id->bytes, sizeof id->bytes);
    *size = sizeof id->bytes;
}

void fill_text(struct slice value, char *out, size_t size)
{
    expect(slice_to_cstr(value, out, size));
}

/* Uses strtok, so that it shares no parsing code with the encoder. */
static pb_size_t fill_scope(struct slice text, char out[8][LIMIT_RESOURCE + 1])
{
    char copy[LIMIT_SCOPE + 1];
    pb_size_t n = 0;
    expect(slice_to_cstr(text, copy, sizeof copy));
    for (char *pattern = strtok(copy, " "); pattern != NULL; pattern = strtok(NULL, " "))
        (void)snprintf(out[n++], LIMIT_RESOURCE + 1, "%s", pattern);
    return n;
}

struct point some_point(void)
{
    return (struct point){.instance = random_id(),
                          .id = some_text(LIMIT_POINT_ID),
                          .principal = some_text(LIMIT_PRINCIPAL),
                          .scope = scope(),
                          .lease_ms = (uint32_t)any(60000),
                          .fenced = any(2),
                          .revision = any(1000),
                          .registered_ms = number(),
                          .sessions = (uint32_t)any(3),
                          .ended = (enum point_end)any(4),
                          .address = any(2) ? slice_str("postgresql://db-1.example.org:5432") : slice_str("")};
}

void fill_point(const struct point *point, lapse_v1_Point *message)
{
    static const char *const ends[] = {"", "LEASE_EXPIRED", "LEFT", "FENCED"};
    FILL_TEXT(point->id, message->id);
    fill_bytes(&point->instance, message->instance.bytes, &message->instance.size);
    FILL_TEXT(point->principal, message->principal);
    message->scope_count = fill_scope(point->scope, message->scope);
    message->lease_ms = point->lease_ms;
    message->fenced = point->fenced;
    message->revision = point->revision;
    message->registered_ms = point->registered_ms;
    message->sessions = point->sessions;
    FILL_TEXT(slice_str(ends[point->ended]), message->ended);
    FILL_TEXT(point->address, message->address);
}

struct barrier some_barrier(void)
{
    return (struct barrier){.id = any(1000),
                            .revision = any(1000),
                            .grant = id(),
                            .time_ms = number(),
                            .done_ms = number(),
                            .points = (uint32_t)any(9),
                            .enforced = (uint32_t)any(9),
                            .failed = (uint32_t)any(9),
                            .lease_expired = (uint32_t)any(9),
                            .left = (uint32_t)any(9),
                            .done = any(2),
                            .untracked = any(2),
                            .grants = any(1000000)};
}

void fill_barrier(const struct barrier *barrier, lapse_v1_Barrier *message)
{
    fill_id(barrier->grant, message->grant_id);
    message->id = barrier->id;
    message->revision = barrier->revision;
    message->points = barrier->points;
    message->enforced = barrier->enforced;
    message->failed = barrier->failed;
    message->lease_expired = barrier->lease_expired;
    message->left = barrier->left;
    message->done = barrier->done;
    message->time_ms = barrier->time_ms;
    message->done_ms = barrier->done_ms;
    message->untracked = barrier->untracked;
    message->grants = barrier->grants;
}

struct session some_session(void)
{
    return (struct session){.id = random_id(),
                            .instance = random_id(),
                            .point = some_text(LIMIT_POINT_ID),
                            .grant = id(),
                            .description = text(LIMIT_SESSION_DESCRIPTION),
                            .started_ms = number()};
}

static void fill_session(const struct session *session, int64_t ended_ms, lapse_v1_Session *message)
{
    fill_bytes(&session->id, message->id.bytes, &message->id.size);
    FILL_TEXT(session->point, message->point);
    fill_id(session->grant, message->grant_id);
    FILL_TEXT(session->description, message->description);
    message->started_ms = session->started_ms;
    message->ended_ms = ended_ms;
}

struct bulk_revocation some_bulk_revocation(void)
{
    return (struct bulk_revocation){.id = any(1000),
                                    .filter = {.subject = text(LIMIT_SUBJECT),
                                               .resource = text(LIMIT_RESOURCE),
                                               .requester = text(LIMIT_PRINCIPAL),
                                               .approver = text(LIMIT_PRINCIPAL),
                                               .ticket = text(LIMIT_TICKET),
                                               .policy = text(LIMIT_POLICY),
                                               .parent = id()},
                                    .by = some_text(LIMIT_PRINCIPAL),
                                    .reason = text(LIMIT_REASON),
                                    .grants = any(1000000)};
}

static void fill_bulk_revocation(const struct bulk_revocation *bulk_revocation, lapse_v1_BulkRevocation *message)
{
    FILL_TEXT(bulk_revocation->filter.subject, message->subject);
    FILL_TEXT(bulk_revocation->filter.resource, message->resource);
    FILL_TEXT(bulk_revocation->filter.requester, message->requester);
    FILL_TEXT(bulk_revocation->filter.approver, message->approver);
    FILL_TEXT(bulk_revocation->filter.ticket, message->ticket);
    FILL_TEXT(bulk_revocation->filter.policy, message->policy);
    fill_id(bulk_revocation->filter.parent, message->parent);
    FILL_TEXT(bulk_revocation->reason, message->reason);
    FILL_TEXT(bulk_revocation->by, message->by);
    message->grants = bulk_revocation->grants;
    message->id = bulk_revocation->id;
}

/* Fills the members of an event other than its grant and roles. */
static void fill_others(const struct event_message *event, lapse_v1_Event *message)
{
    message->has_point = event->point != NULL;
    if (event->point != NULL)
        fill_point(event->point, &message->point);
    message->has_barrier = event->barrier != NULL;
    if (event->barrier != NULL)
        fill_barrier(event->barrier, &message->barrier);
    message->has_session = event->session != NULL;
    if (event->session != NULL)
        fill_session(event->session, event->session->ended_ms, &message->session);
    message->has_bulk_revocation = event->bulk_revocation != NULL;
    if (event->bulk_revocation != NULL)
        fill_bulk_revocation(event->bulk_revocation, &message->bulk_revocation);
}

void fill_event(const struct event_message *event, lapse_v1_Event *message)
{
    *message = (lapse_v1_Event){.revision = event->revision,
                                .time_ms = event->time_ms,
                                .type = (lapse_v1_EventType)event->type,
                                .has_grant = event->grant != NULL,
                                .has_roles = event->roles != NULL,
                                .barrier_id = event->barrier_id,
                                .which_confirmation = event->has_barrier_points ? lapse_v1_Event_barrier_points_tag : 0,
                                .confirmation.barrier_points = event->barrier_points};
    if (event->grant != NULL)
        fill(event->grant, &message->grant);
    if (event->roles != NULL) {
        expect(slice_to_cstr(event->roles->member, message->roles.member, sizeof message->roles.member));
        for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
            if (event->roles->roles & role)
                (void)snprintf(message->roles.roles[message->roles.roles_count++], 12, "%s", role_name(role));
        message->roles.scope_count = fill_scope(event->roles->scope, message->roles.scope);
    }
    fill_others(event, message);
}
