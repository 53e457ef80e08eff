/* Conversions: the servers' handwritten bytes must fit the schema, and nothing may get lost between plain data,
 * generated structs and bytes. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "proto/limits.h"
#include "store/store.h"
#include "tests/support/encode_grant.h"
#include "tests/unit/watch_event.h"
#include "tests/unit/proto/api/convert_fixture.h"

TestSuite(convert, .init = convert_begin, .fini = convert_end);

Test(convert, grants_are_encoded_according_to_the_schema)
{
    lapse_v1_Grant *message = mem_alloc(sizeof *message);
    for (int i = 0; i < 2000; i++) {
        struct grant grant = some_grant();
        fill(&grant, message);
        encode(lapse_v1_Grant_fields, message);
        expect_same_bytes(encode_grant(&grant, &by_hand));
    }
    free(message);
}

Test(convert, events_are_encoded_according_to_the_schema)
{
    lapse_v1_WatchResponse *watch = mem_calloc(1, sizeof *watch);
    for (int i = 0; i < 500; i++) {
        struct grant grant = some_grant();
        struct point point = some_point();
        struct barrier barrier = some_barrier();
        struct session session = some_session();
        struct bulk_revocation bulk_revocation = some_bulk_revocation();
        struct event_message event = {.revision = any(1000),
                                      .time_ms = number(),
                                      .type = (uint32_t)any(STORE_EVENT_BULK_REVOCATION_COMPLETED + 1),
                                      .grant = any(2) ? &grant : NULL,
                                      .point = any(4) ? NULL : &point,
                                      .barrier = any(4) ? NULL : &barrier,
                                      .session = any(4) ? NULL : &session,
                                      .bulk_revocation = any(4) ? NULL : &bulk_revocation,
                                      .barrier_id = any(3),
                                      .has_barrier_points = any(2) == 1,
                                      .barrier_points = (uint32_t)any(3)};
        const struct role_binding roles = {some_text(LIMIT_PRINCIPAL), (uint32_t)any(ROLE_ALL + 1), scope()};
        if (any(2))
            event.roles = &roles;
        *watch = (lapse_v1_WatchResponse){.epoch = any(3), .which_kind = lapse_v1_WatchResponse_event_tag};
        fill_event(&event, &watch->kind.event);
        encode(lapse_v1_Event_fields, &watch->kind.event);
        expect_same_bytes(event_encode(&event, &by_hand));
        encode(lapse_v1_WatchResponse_fields, watch);
        expect_same_bytes(encode_watch_event(watch->epoch, &event, &by_hand));
    }
    free(watch);
}

Test(convert, the_other_messages_of_a_watch_are_encoded_according_to_the_schema)
{
    lapse_v1_WatchResponse *watch = mem_calloc(1, sizeof *watch);
    const struct response_position positions[] = {{0}, {7, 300, 1767225600000}};
    for (size_t i = 0; i < ARRAY_LEN(positions); i++) {
        const struct response_position *position = &positions[i];
        *watch = (lapse_v1_WatchResponse){.epoch = position->epoch,
                                          .which_kind = lapse_v1_WatchResponse_created_tag,
                                          .kind.created = {position->revision, position->time_ms}};
        encode(lapse_v1_WatchResponse_fields, watch);
        expect_same_bytes(proto_encode_watch_created(position, &by_hand));
        *watch = (lapse_v1_WatchResponse){.epoch = position->epoch,
                                          .which_kind = lapse_v1_WatchResponse_progress_tag,
                                          .kind.progress = {position->revision, position->time_ms}};
        encode(lapse_v1_WatchResponse_fields, watch);
        expect_same_bytes(proto_encode_watch_progress(position, &by_hand));
        *watch = (lapse_v1_WatchResponse){.epoch = position->epoch,
                                          .which_kind = lapse_v1_WatchResponse_snapshot_end_tag,
                                          .kind.snapshot_end = {position->revision, position->time_ms}};
        encode(lapse_v1_WatchResponse_fields, watch);
        expect_same_bytes(proto_encode_watch_snapshot_end(position, &by_hand));
    }
    *watch = (lapse_v1_WatchResponse){
        .epoch = 7, .which_kind = lapse_v1_WatchResponse_resync_tag, .kind.resync = {"fell behind"}};
    encode(lapse_v1_WatchResponse_fields, watch);
    expect_same_bytes(proto_encode_watch_resync(7, "fell behind", &by_hand));
    struct grant grant = full_grant();
    *watch = (lapse_v1_WatchResponse){.epoch = 7, .which_kind = lapse_v1_WatchResponse_snapshot_grant_tag};
    fill(&grant, &watch->kind.snapshot_grant);
    encode(lapse_v1_WatchResponse_fields, watch);
    expect_same_bytes(proto_encode_watch_grant(7, &grant, &by_hand));
    free(watch);
}

Test(convert, responses_are_encoded_according_to_the_schema)
{
    const struct response_position position = {7, 300, 1767225600000};
    struct grant grant = full_grant();
    struct barrier barrier = some_barrier();
    lapse_v1_MutationResponse *mutation = mem_calloc(1, sizeof *mutation);
    *mutation = (lapse_v1_MutationResponse){.epoch = 7,
                                            .revision = 300,
                                            .time_ms = position.time_ms,
                                            .has_grant = true,
                                            .replayed = true,
                                            .has_barrier = true};
    fill(&grant, &mutation->grant);
    fill_barrier(&barrier, &mutation->barrier);
    encode(lapse_v1_MutationResponse_fields, mutation);
    expect_same_bytes(PROTO_ENCODE(&by_hand, mutation_response, PROTO_POINT(position), .grant = &grant,
                                   .replayed = true, .barrier = &barrier));
    lapse_v1_GetResponse *get = mem_calloc(1, sizeof *get);
    *get = (lapse_v1_GetResponse){.epoch = 7, .revision = 300, .time_ms = position.time_ms, .has_grant = true};
    fill(&grant, &get->grant);
    strcpy(get->extended_by, get->grant.id);
    encode(lapse_v1_GetResponse_fields, get);
    expect_same_bytes(
        PROTO_ENCODE(&by_hand, get_response, PROTO_POINT(position), .grant = &grant, .extended_by = grant.id));
    lapse_v1_CheckResponse *check = mem_calloc(1, sizeof *check);
    *check = (lapse_v1_CheckResponse){.epoch = 7,
                                      .revision = 300,
                                      .time_ms = position.time_ms,
                                      .allowed = true,
                                      .verdict = "ALLOWS",
                                      .has_grant = true,
                                      .valid_for_ms = 5000};
    fill(&grant, &check->grant);
    encode(lapse_v1_CheckResponse_fields, check);
    expect_same_bytes(PROTO_ENCODE(&by_hand, check_response, PROTO_POINT(position), .allowed = true,
                                   .verdict = slice_str("ALLOWS"), .grant = &grant, .valid_for_ms = 5000));
    free(mutation);
    free(get);
    free(check);
}

/* --- requests and filters ----------------------------------------------------------------------------------------- */

Test(convert, a_request_becomes_a_command_with_sorted_terms)
{
    lapse_v1_RequestRequest request = {
        .subject = "user:dev1",
        .resource = "db/prod/*",
        .actions_count = 3,
        .actions = {"write", "read", "write"},
        .justification = "because",
        .duration_ms = 5000,
        .max_uses = 3,
        .labels_count = 2,
        .labels = {{"b", "2"}, {"a", "1"}},
        .has_binding = true,
        .binding = {.spiffe_id = "spiffe://example.org/x", .networks_count = 1, .networks = {"10.0.0.0/8"}},
        .parent = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z",
        .extends = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Y",
    };
    struct command command;
    expect(lapse_is_ok(proto_request_borrow(&request, &command, NULL)));
    expect_eq(command.type, COMMAND_REQUEST);
    expect_eq(command.request.terms.n_actions, 2);
    expect(slice_equal(command.request.terms.actions[0], slice_str("read")));
    expect(slice_equal(command.request.terms.actions[1], slice_str("write")));
    expect(slice_equal(command.request.terms.labels[0].key, slice_str("a")));
    expect(slice_equal(command.request.terms.binding.networks[0], slice_str("10.0.0.0/8")));
    expect_not(grant_id_is_zero(command.request.terms.parent));
    expect_lt(grant_id_compare(command.request.terms.extends, command.request.terms.parent), 0);
    expect_eq(command.request.terms.duration_ms, 5000);
    expect_eq(command.request.terms.max_uses, 3);
}

Test(convert, a_malformed_parent_is_an_invalid_argument_that_names_it)
{
    lapse_v1_RequestRequest request = {.parent = "not an id"};
    struct command command = {.domains_revision = 17};
    struct lapse_error error = {0};
    expect_eq(proto_request_borrow(&request, &command, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "parent"));
    expect_eq(command.domains_revision, 17, "outputs are untouched on failure");
}

Test(convert, a_filter_survives_a_round_trip)
{
    struct store_filter filter = {.subject = slice_str("user:dev1"),
                                  .approver = slice_str("user:oncall"),
                                  .ticket = slice_str("T-1"),
                                  .parent = {{1, 2, 3}},
                                  .states = 1u << GRANT_PENDING | 1u << GRANT_TIMED_OUT},
                        back;
    lapse_v1_Filter message;
    expect(lapse_is_ok(filter_fill(&filter, &message, NULL)));
    expect(lapse_is_ok(proto_filter_borrow(&message, &back, NULL)));
    expect(slice_equal(back.subject, filter.subject) && slice_equal(back.approver, filter.approver) &&
           slice_equal(back.ticket, filter.ticket));
    expect_eq(back.resource.len, 0);
    expect_eq(grant_id_compare(back.parent, filter.parent), 0);
    expect_eq(back.states, filter.states);
    message.states[0] = (lapse_v1_GrantState)11;
    expect_eq(proto_filter_borrow(&message, &back, NULL).code, LAPSE_INVALID_ARGUMENT);
}

Test(convert, an_unknown_role_is_rejected)
{
    lapse_v1_RoleBinding binding = {.member = "user:dev1", .roles_count = 2, .roles = {"approver", "operator"}};
    uint32_t roles = 0;
    expect(lapse_is_ok(proto_roles_borrow(&binding, &roles, NULL)));
    expect_eq(roles, ROLE_APPROVER | ROLE_OPERATOR);
    strcpy(binding.roles[1], "root");
    expect_eq(proto_roles_borrow(&binding, &roles, NULL).code, LAPSE_INVALID_ARGUMENT);
    expect_eq(roles, ROLE_APPROVER | ROLE_OPERATOR);
}

/* --- invalid messages --------------------------------------------------------------------------------------------- */

Test(convert, text_that_is_not_utf8_is_refused_wherever_it_is)
{
    static const struct {
        const char *bytes;
        size_t len;
        lapse_result expected;
    } cases[] = {
        {"\x12\x02\xC3\xBC", 4, {LAPSE_OK}},                   /* subject "ü" */
        {"\x12\x02\xC3\x28", 4, {LAPSE_INVALID_ARGUMENT}},     /* subject */
        {"\x22\x01\xFF", 3, {LAPSE_INVALID_ARGUMENT}},         /* an action */
        {"\x72\x03\x0A\x01\xFF", 5, {LAPSE_INVALID_ARGUMENT}}, /* the key of a label */
        {"\x6A\x03\x1A\x01\xFF", 5, {LAPSE_INVALID_ARGUMENT}}, /* a network of the grant's binding */
        {"\x6A\x03\x12\x01\xFF", 5, {LAPSE_OK}},               /* the binding's certificate hash need not be UTF-8 */
        {"\x12\x01\x1B", 3, {LAPSE_INVALID_ARGUMENT}},         /* a control character */
    };
    lapse_v1_RequestRequest *request = mem_alloc(sizeof *request);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        lapse_result result =
            proto_decode(lapse_v1_RequestRequest_fields, slice_of(cases[i].bytes, cases[i].len), request, NULL);
        expect_eq(result.code, cases[i].expected.code, "case %zu", i);
    }
    free(request);
}

Test(convert, a_string_one_longer_than_its_limit_is_refused)
{
    static const struct {
        uint32_t field;
        size_t limit;
    } cases[] = {
        {lapse_v1_RequestRequest_request_id_tag, LIMIT_REQUEST_ID},
        {lapse_v1_RequestRequest_subject_tag, LIMIT_SUBJECT},
        {lapse_v1_RequestRequest_resource_tag, LIMIT_RESOURCE},
        {lapse_v1_RequestRequest_actions_tag, LIMIT_ACTION},
        {lapse_v1_RequestRequest_justification_tag, LIMIT_JUSTIFICATION},
        {lapse_v1_RequestRequest_ticket_tag, LIMIT_TICKET},
        {lapse_v1_RequestRequest_task_tag, LIMIT_TASK},
        {lapse_v1_RequestRequest_parent_tag, GRANT_ID_TEXT_SIZE - 1},
    };
    lapse_v1_RequestRequest *request = mem_alloc(sizeof *request);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        for (size_t over = 0; over <= 1; over++) {
            uint8_t message[2048] = {(uint8_t)(cases[i].field << 3 | 2)};
            size_t len = cases[i].limit + over, n = 1;
            for (size_t left = len; n == 1 || left > 0; left >>= 7)
                message[n++] = (uint8_t)((left & 0x7F) | (left > 0x7F ? 0x80 : 0));
            memset(message + n, 'x', len);
            lapse_result result =
                proto_decode(lapse_v1_RequestRequest_fields, slice_of(message, n + len), request, NULL);
            expect_eq(result.code, over ? LAPSE_INVALID_ARGUMENT : LAPSE_OK, "field %u, %zu bytes", cases[i].field,
                      len);
        }
    free(request);
}

static void expect_fault(struct buf *bytes, const char *said)
{
    lapse_v1_RequestRequest *request = mem_alloc(sizeof *request);
    struct lapse_error error = {.message = ""};
    expect_eq(proto_decode(lapse_v1_RequestRequest_fields, buf_slice(bytes), request, &error).code,
              LAPSE_INVALID_ARGUMENT);
    expect_str_eq(error.message, said);
    buf_clear(bytes);
    free(request);
}

Test(convert, a_refusal_names_the_field_that_is_too_long)
{
    static char text[2000];
    struct buf bytes, inner;
    struct wire_writer writer = wire_writer(&bytes), within = wire_writer(&inner);
    buf_init(&bytes, 10000);
    buf_init(&inner, 10000);
    memset(text, 'x', sizeof text);
    wire_put_bytes(&writer, lapse_v1_RequestRequest_ticket_tag, slice_of(text, 5));
    wire_put_bytes(&writer, lapse_v1_RequestRequest_justification_tag, slice_of(text, 1025));
    expect_fault(&bytes, "justification has 1025 bytes; shorten it to at most 1024");
    wire_put_bytes(&within, lapse_v1_Binding_spiffe_id_tag, slice_of(text, 2000));
    wire_put_bytes(&writer, lapse_v1_RequestRequest_binding_tag, buf_slice(&inner));
    expect_fault(&bytes, "binding.spiffe_id has 2000 bytes; shorten it to at most 256");
    for (int i = 0; i < 17; i++)
        wire_put_bytes(&writer, lapse_v1_RequestRequest_actions_tag, slice_of(text, 1));
    expect_fault(&bytes, "actions has 17 elements; the limit is 16");
    wire_put_bytes(&writer, lapse_v1_RequestRequest_task_tag, slice_str("\x1b"));
    expect_fault(&bytes, "task is not UTF-8 text without control characters");
    buf_free(&bytes);
    buf_free(&inner);
}

/* The sizes in .options must match limits.h. */
#define BOUND(type, member, limit) expect_eq(sizeof((type *)0)->member, (limit) + 1, #type "." #member)
#define BOUND_MANY(type, member, n, limit)                                                                             \
    do {                                                                                                               \
        expect_eq(ARRAY_LEN(((type *)0)->member), (n), #type "." #member);                                             \
        expect_eq(sizeof((type *)0)->member[0], (limit) + 1, #type "." #member);                                       \
    } while (0)

Test(convert, generated_bounds_are_the_limits)
{
    BOUND(lapse_v1_Grant, subject, LIMIT_SUBJECT);
    BOUND(lapse_v1_Grant, resource, LIMIT_RESOURCE);
    BOUND(lapse_v1_Grant, justification, LIMIT_JUSTIFICATION);
    BOUND(lapse_v1_Grant, ticket, LIMIT_TICKET);
    BOUND(lapse_v1_Grant, task, LIMIT_TASK);
    BOUND(lapse_v1_Grant, requester, LIMIT_PRINCIPAL);
    BOUND(lapse_v1_Grant, policy, LIMIT_POLICY);
    BOUND(lapse_v1_Grant, ended_by, LIMIT_PRINCIPAL);
    BOUND(lapse_v1_Grant, reason, LIMIT_REASON);
    BOUND(lapse_v1_Grant, id, GRANT_ID_TEXT_SIZE - 1);
    BOUND_MANY(lapse_v1_Grant, actions, LIMIT_ACTIONS, LIMIT_ACTION);
    BOUND_MANY(lapse_v1_RequestRequest, actions, LIMIT_ACTIONS, LIMIT_ACTION);
    expect_eq(ARRAY_LEN(((lapse_v1_Grant *)0)->approvals), LIMIT_APPROVALS);
    expect_eq(ARRAY_LEN(((lapse_v1_Grant *)0)->labels), LIMIT_LABELS);
    BOUND(lapse_v1_Approval, approver, LIMIT_PRINCIPAL);
    BOUND(lapse_v1_Approval, comment, LIMIT_REASON);
    BOUND(lapse_v1_Label, key, LIMIT_LABEL_KEY);
    BOUND(lapse_v1_Label, value, LIMIT_LABEL_VALUE);
    BOUND(lapse_v1_Binding, spiffe_id, LIMIT_PRINCIPAL);
    BOUND_MANY(lapse_v1_Binding, networks, LIMIT_NETWORKS, LIMIT_NETWORK);
    BOUND(lapse_v1_RoleBinding, member, LIMIT_PRINCIPAL);
    BOUND_MANY(lapse_v1_RoleBinding, scope, LIMIT_SCOPE_PATTERNS, LIMIT_RESOURCE);
    BOUND(lapse_v1_Point, id, LIMIT_POINT_ID);
    BOUND(lapse_v1_Point, principal, LIMIT_PRINCIPAL);
    BOUND_MANY(lapse_v1_Point, scope, LIMIT_SCOPE_PATTERNS, LIMIT_RESOURCE);
    BOUND(lapse_v1_Receipt, point, LIMIT_POINT_ID);
    BOUND(lapse_v1_Receipt, reason, LIMIT_RECEIPT_REASON);
    BOUND(lapse_v1_Session, point, LIMIT_POINT_ID);
    BOUND(lapse_v1_Session, description, LIMIT_SESSION_DESCRIPTION);
    BOUND(lapse_v1_BulkRevocation, subject, LIMIT_SUBJECT);
    BOUND(lapse_v1_BulkRevocation, resource, LIMIT_RESOURCE);
    BOUND(lapse_v1_BulkRevocation, requester, LIMIT_PRINCIPAL);
    BOUND(lapse_v1_BulkRevocation, approver, LIMIT_PRINCIPAL);
    BOUND(lapse_v1_BulkRevocation, ticket, LIMIT_TICKET);
    BOUND(lapse_v1_BulkRevocation, policy, LIMIT_POLICY);
    BOUND(lapse_v1_BulkRevocation, reason, LIMIT_REASON);
    BOUND(lapse_v1_BulkRevocation, by, LIMIT_PRINCIPAL);
    BOUND(lapse_v1_BulkRevokeRequest, request_id, LIMIT_REQUEST_ID);
    BOUND(lapse_v1_BulkRevokeRequest, reason, LIMIT_REASON);
    BOUND(lapse_v1_DecisionRequest, request_id, LIMIT_REQUEST_ID);
    BOUND(lapse_v1_DecisionRequest, comment, LIMIT_REASON);
    BOUND(lapse_v1_EndRequest, reason, LIMIT_REASON);
    BOUND(lapse_v1_Filter, ticket, LIMIT_TICKET);
    BOUND(lapse_v1_CheckRequest, action, LIMIT_ACTION);
    expect_eq(ARRAY_LEN(((lapse_v1_StatusResponse *)0)->nodes), LIMIT_PEERS);
}

Test(convert, a_full_buffer_is_reported)
{
    struct grant grant = full_grant();
    struct buf small;
    buf_init(&small, 100);
    expect_eq(encode_grant(&grant, &small).code, LAPSE_RESOURCE_EXHAUSTED);
    buf_free(&small);
}
