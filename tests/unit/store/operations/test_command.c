#include <stdlib.h>

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/command/levels.h"
#include "proto/limits.h"
#include "store/operations/command_validate.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct command full_request(void)
{
    static const char *const networks[] = {"10.0.0.0/8", "2001:db8::/32"};
    static uint8_t thumb[32] = {7};
    struct command command = fixture_request(5);
    struct grant *terms = &command.request.terms;
    command.key = fixture_key(9);
    terms->actions[0] = slice_str("connect");
    terms->actions[1] = slice_str("read");
    terms->n_actions = 2;
    terms->ticket = slice_str("OPS-1");
    terms->task = slice_str("task-7");
    terms->policy = slice_str("prod");
    terms->policy_version = 3;
    terms->break_glass = true;
    terms->max_uses = 4;
    terms->not_before_ms = T0 + 1;
    terms->pending_until_ms = T0 + 2;
    terms->parent = fixture_id(4);
    terms->binding.spiffe_id = slice_str("spiffe://example.org/x");
    terms->binding.certificate_sha256 = slice_of(thumb, 32);
    for (int i = 0; i < 2; i++)
        terms->binding.networks[terms->binding.n_networks++] = slice_str(networks[i]);
    terms->labels[0] = (struct grant_label){slice_str("env"), slice_str("prod")};
    terms->labels[1] = (struct grant_label){slice_str("team"), slice_str("")};
    terms->n_labels = 2;
    return command;
}

static struct buf encode_command(const struct command *command)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_encode(command, &bytes);
    expect(lapse_is_ok(result));
    return bytes;
}

/* Checks that decoding and encoding the command again gives the same bytes, so that nothing is lost or added. */
static void expect_round_trip(const struct command *command)
{
    struct command decoded;
    struct buf first = encode_command(command);
    lapse_result result = command_decode(buf_slice(&first), &decoded);
    expect(lapse_is_ok(result));
    struct buf second = encode_command(&decoded);
    expect(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_free(&first);
    buf_free(&second);
}

Test(command, every_command_survives_a_round_trip)
{
    struct command request = full_request();
    expect_round_trip(&request);
    for (enum command_type type = COMMAND_REQUEST; type <= COMMAND_LAST; type++) {
        struct command command = fixture_about(type, 3, "user:app1"), decoded;
        fixture_set_comment(&command, "why\nnot");
        if (command_has_name(type))
            command_set_name(&command, slice_str("a name"));
        if (command_has_instance(type))
            command_set_instance(&command, fixture_random_id(7));
        if (command_has_object(type))
            command_set_object(&command, slice_str("\x08\x01"));
        expect_round_trip(&command);
        struct buf bytes = encode_command(&command);
        expect(lapse_is_ok(command_decode(buf_slice(&bytes), &decoded)));
        expect_eq(decoded.type, type);
        expect_eq(command_has_key(buf_slice(&bytes)), type == COMMAND_RECORD_REPORTS);
        expect_eq(command_content_hash(&decoded), command_content_hash(&command));
        buf_free(&bytes);
    }
    expect_round_trip(&(struct command){
        .type = COMMAND_INIT,
        .init = {
            .cluster = slice_str("c1"), .epoch = 1ULL << 40, .first_operator = slice_str("user:ops"), .roles = 5}});
}

Test(command, the_content_hash_omits_only_what_differs_between_attempts)
{
    const struct command first = full_request();
    struct command retry = first, other = first;
    retry.key = fixture_key(1);
    retry.login = slice_str("another login");
    retry.domains_revision = 7;
    retry.request.grant = fixture_id(77);
    expect_eq(command_content_hash(&retry), command_content_hash(&first));
    other.request.presented_token = slice_str("a token");
    expect_neq(command_content_hash(&other), command_content_hash(&first));

    struct command commands[] = {fixture_about(COMMAND_DENY, 3, "user:app1"),
                                 fixture_about(COMMAND_DENY, 4, "user:app1"),
                                 fixture_about(COMMAND_DENY, 3, "user:app2"),
                                 fixture_about(COMMAND_CANCEL, 3, "user:app1"),
                                 {.type = COMMAND_LOG_OUT, .log_out.subject = slice_str("a")},
                                 {.type = COMMAND_LOG_OUT, .log_out.name = slice_str("a")},
                                 {.type = COMMAND_APPLY_CHANGES},
                                 {.type = COMMAND_APPLY_CHANGES, .apply_changes.dry_run = true}};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        for (size_t k = 0; k < i; k++)
            expect_neq(command_content_hash(&commands[i]), command_content_hash(&commands[k]), "%zu, %zu", i, k);
}

static struct command full_register(void)
{
    return fixture_register("edge-1", 7, "db/* web/shop");
}

static struct command full_receipts(void)
{
    return fixture_receipt(1ULL << 40, 7, RECEIPT_FAILED, T0);
}

static struct command full_session(enum command_type type)
{
    return fixture_session(type, 8, 7, 3, "sshd pts/3");
}

static struct command full_bulk_revocation(void)
{
    struct command command = {.type = COMMAND_BULK_REVOKE, .principal = slice_str("user:ops")};
    command.key = fixture_key(3);
    command.bulk_revoke.reason = slice_str("they left");
    command.bulk_revoke.filter = (struct store_filter){.subject = slice_str("user:dev1"),
                                                       .resource = slice_str("db/*"),
                                                       .requester = slice_str("user:req1"),
                                                       .approver = slice_str("user:app1"),
                                                       .ticket = slice_str("OPS-1"),
                                                       .policy = slice_str("prod"),
                                                       .parent = fixture_id(4),
                                                       .states = 1u << GRANT_ACTIVE};
    return command;
}

Test(command, enforcement_commands_survive_a_round_trip)
{
    const struct command commands[] = {full_register(), full_receipts(), full_session(COMMAND_REPORT_SESSION_START),
                                       full_session(COMMAND_REPORT_SESSION_END), full_bulk_revocation()};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        expect_eq(command_validate(&commands[i], NULL).code, LAPSE_OK, "%zu", i);
        expect_round_trip(&commands[i]);
    }
}

Test(command, decoded_enforcement_commands_have_all_encoded_fields)
{
    struct command wanted = full_bulk_revocation(), decoded;
    struct buf bytes = encode_command(&wanted);
    lapse_result result = command_decode(buf_slice(&bytes), &decoded);
    expect(lapse_is_ok(result));
    expect(slice_equal(decoded.bulk_revoke.filter.approver, slice_str("user:app1")));
    expect(slice_equal(decoded.bulk_revoke.filter.policy, slice_str("prod")));
    expect_eq(grant_id_compare(decoded.bulk_revoke.filter.parent, fixture_id(4)), 0);
    expect_eq(decoded.bulk_revoke.filter.states, 1u << GRANT_ACTIVE);
    buf_free(&bytes);
    wanted = full_receipts();
    bytes = encode_command(&wanted);
    result = command_decode(buf_slice(&bytes), &decoded);
    expect(lapse_is_ok(result));
    struct receipt receipt;
    struct random_id instance = fixture_random_id(7);
    expect(receipts_next(&decoded.record_receipts.receipts, &receipt));
    expect_eq(receipt.barrier, 1ULL << 40);
    expect_eq(receipt.level, RECEIPT_FAILED);
    expect_eq(receipt.time_ms, T0);
    expect_eq(memcmp(receipt.instance.bytes, instance.bytes, sizeof instance.bytes), 0);
    expect_not(receipts_next(&decoded.record_receipts.receipts, &receipt));
    buf_free(&bytes);
}

Test(command, receipts_per_command_are_limited)
{
    struct buf bytes;
    struct receipt receipt = {UINT32_MAX, fixture_random_id(1), RECEIPT_ENFORCED, T0, {0}};
    lapse_result result = lapse_ok();
    uint32_t n = 0;
    buf_init(&bytes, 1 << 20);
    for (; lapse_is_ok(result); n++)
        result = receipts_add(&bytes, &receipt);
    expect_eq(result.code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(n - 1, LIMIT_RECEIPTS_PER_COMMAND);
    /* A receipt can list many point instances, so the limit is on the size in bytes: all accepted receipts must fit in
     * one command. */
    static struct random_id others[16];
    memset(others, 'r', sizeof others);
    receipt.others = slice_of(others, sizeof others);
    buf_clear(&bytes);
    do
        result = receipts_add(&bytes, &receipt);
    while (lapse_is_ok(result));
    struct command command = {.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)};
    expect_gt(bytes.len, LIMIT_COMMAND_BYTES / 2);
    expect_eq(command_validate(&command, NULL).code, LAPSE_OK);
    expect_round_trip(&command);
    buf_free(&bytes);
}

Test(command, a_decoded_request_has_all_its_terms)
{
    struct command request = full_request(), decoded;
    request.request.terms.extends = fixture_id(6);
    struct buf bytes = encode_command(&request);
    lapse_result result = command_decode(buf_slice(&bytes), &decoded);
    expect(lapse_is_ok(result));
    const struct grant *terms = &decoded.request.terms;
    expect_eq(terms->n_actions, 2);
    expect(slice_equal(terms->actions[1], slice_str("read")));
    expect(terms->break_glass);
    expect_eq(terms->max_uses, 4);
    expect_eq(terms->policy_version, 3);
    expect_eq(terms->binding.n_networks, 2);
    expect_eq(terms->binding.certificate_sha256.len, 32);
    expect(slice_equal(terms->labels[0].value, slice_str("prod")));
    expect(slice_equal(terms->labels[1].key, slice_str("team")));
    expect_eq(grant_id_compare(terms->parent, fixture_id(4)), 0);
    expect_eq(grant_id_compare(terms->extends, fixture_id(6)), 0);
    buf_free(&bytes);
}

Test(command, a_full_buffer_is_left_unchanged)
{
    struct command request = full_request();
    struct buf bytes;
    buf_init(&bytes, 100);
    lapse_result result = buf_append(&bytes, "x", 1);
    expect(lapse_is_ok(result));
    result = command_encode(&request, &bytes);
    expect_eq(result.code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(bytes.len, 1);
    buf_free(&bytes);
}

Test(command, malformed_bytes_are_rejected)
{
#define BYTES(literal) {(const uint8_t *)(literal), sizeof(literal) - 1}
    static const struct slice valid[] = {
        BYTES("\x12\x00"),                         /* APPROVE */
        BYTES("\x12\x00\xD2\x3E\x03usr"),          /* APPROVE with a principal */
        BYTES("\x42\x02\x08\x01"),                 /* ADVANCE */
        BYTES("\x62\x06\x0A\x04\x0A\x02\x18\x01"), /* RECORD_RECEIPTS */
        BYTES("\x82\x01\x04\x0A\x02\x40\x01"),     /* BULK_REVOKE */
        BYTES("\xA2\x02\x00"),                     /* MARK_TIME_UNVERIFIED */
    };
    static const struct slice cases[] = {
        BYTES(""),                                         /* nothing */
        BYTES("\xD2\x3E\x03usr"),                          /* a principal, but no command */
        BYTES("\x02\x00"),                                 /* field 0 */
        BYTES("\x9A\x06\x00"),                             /* an unknown command */
        BYTES("\x12\x00\xE8\x3E\x01"),                     /* an unknown field in the header */
        BYTES("\x12\x02\x78\x01"),                         /* an unknown field in the command */
        BYTES("\xA2\x02\x02\x08\x01"),                     /* a field in a command that has none */
        BYTES("\x12\x00\x12\x00"),                         /* the same command twice */
        BYTES("\x12\x00\x1A\x00"),                         /* two commands */
        BYTES("\x42\x04\x08\x01\x08\x01"),                 /* a field twice */
        BYTES("\xD2\x3E\x03usr\x12\x00"),                  /* out of order */
        BYTES("\x10\x01"),                                 /* a command as a number */
        BYTES("\x12\x03\x0A\x01x"),                        /* an ID of one byte */
        BYTES("\x42\x02\x08\x00"),                         /* an explicit zero */
        BYTES("\x2A\x02\x18\x02"),                         /* a boolean of 2 */
        BYTES("\xDA\x01\x02\x10\x03"),                     /* an unknown verdict */
        BYTES("\x62\x04\x0A\x02\x10\x01"),                 /* receipts with an unknown field */
        BYTES("\x62\x06\x0A\x04\x0A\x02\x18\x05"),         /* a receipt of an unknown level */
        BYTES("\x62\x08\x0A\x06\x0A\x04\x18\x01\x08\x01"), /* a receipt out of order */
        BYTES("\x82\x01\x04\x0A\x02\x78\x01"),             /* a filter with an unknown field */
        BYTES("\x12\x00\xD2\x3E\x05usr"),                  /* truncated */
        BYTES("\x42\x03\x0A\x01x"),                        /* a number as bytes */
        BYTES("\x42\x07\x08\xFF\xFF\xFF\xFF\xFF\x01"),     /* a count of more than 32 bits */
    };
#undef BYTES
    struct command command;
    for (size_t i = 0; i < ARRAY_LEN(valid); i++)
        expect_eq(command_decode(valid[i], &command).code, LAPSE_OK, "case %zu", i);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        lapse_result result = command_decode(cases[i], &command);
        expect_eq(result.code, LAPSE_DATA_LOSS, "case %zu", i);
    }
}

Test(command, mutated_bytes_never_crash_and_what_is_accepted_is_canonical)
{
    struct command request = full_request();
    struct fixture_random random = {77};
    struct buf original = encode_command(&request);
    uint32_t accepted = 0;
    for (int round = 0; round < 200000; round++) {
        struct command decoded;
        size_t len = fixture_pick(&random, 10) == 0 ? fixture_pick(&random, (uint32_t)original.len) : original.len;
        /* Exactly sized, so that a sanitizer sees a read past the end. */
        uint8_t *bytes = malloc(len == 0 ? 1 : len);
        memcpy(bytes, original.data, len);
        for (uint32_t i = fixture_pick(&random, 3); len > 0 && i < 3; i++)
            bytes[fixture_pick(&random, (uint32_t)len)] = (uint8_t)fixture_random(&random);
        if (lapse_is_ok(command_decode(slice_of(bytes, len), &decoded))) {
            struct lapse_error error;
            (void)lapse_is_ok(command_validate(&decoded, &error));
            expect_round_trip(&decoded);
            accepted++;
        }
        free(bytes);
    }
    expect_gt(accepted, 0);
    buf_free(&original);
}

static enum lapse_code validate_command(const struct command *command)
{
    struct lapse_error error = {0};
    lapse_result result = command_validate(command, &error);
    expect(lapse_is_ok(result) || error.message[0] != '\0');
    return result.code;
}

#define REQUEST_WITH(change)                                                                                           \
    ({                                                                                                                 \
        struct command command = full_request();                                                                       \
        struct grant *terms = &command.request.terms;                                                                  \
        terms->policy_version = 0;                                                                                     \
        change;                                                                                                        \
        validate_command(&command);                                                                                    \
    })

Test(command, a_request_cannot_set_fields_that_the_policy_decides)
{
    static uint8_t hash[32] = {1};
    expect_eq(REQUEST_WITH(terms->policy_version = 1), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->rule = slice_str("anything")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->n_steps = 1; terms->steps[0].count = 1), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->automatic = true), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->self_approval = true), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->needs_manual_approval = true), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->delegation_depth = 1), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->review_within_ms = 1), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->reviewers = slice_str("user:req1")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->token_rule = TOKEN_RULE_FORBIDDEN), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->token_sha256 = slice_of(hash, 32)), LAPSE_INVALID_ARGUMENT);
}

Test(command, every_limit_of_a_request_is_checked)
{
    static char text[2000];
    memset(text, 'a', sizeof text);
    expect_eq(REQUEST_WITH(), LAPSE_OK);
    expect_eq(REQUEST_WITH(command.principal.len = 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(command.principal = slice_of(text, LIMIT_PRINCIPAL + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(memset(&command.request.grant, 0, 16)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->parent = command.request.grant), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->subject.len = 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->n_actions = 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->actions[1] = terms->actions[0]), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->justification.len = 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->justification = slice_of(text, LIMIT_JUSTIFICATION + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->justification = slice_str("a\x02")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->justification = slice_of("a\0b", 3)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->ticket = slice_str("a\nb")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->ticket = slice_of(text, LIMIT_TICKET + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->task = slice_of(text, LIMIT_TASK + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->policy = slice_of(text, LIMIT_POLICY + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->labels[1].key = slice_str("env")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->labels[1].key.len = 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->labels[0].value = slice_of(text, LIMIT_LABEL_VALUE + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->binding.certificate_sha256.len = 31), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->binding.spiffe_id = slice_str("host:x")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->binding.networks[0] = slice_str("10.0.0.1/8")), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->duration_ms = 0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->deadline_ms = T0 + 5), LAPSE_INVALID_ARGUMENT, "a duration and a deadline");
    expect_eq(REQUEST_WITH(terms->duration_ms = 0; terms->deadline_ms = T0 + 1), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(terms->duration_ms = LIMIT_DURATION_MS_MAX + 1), LAPSE_OUT_OF_RANGE);
    expect_eq(REQUEST_WITH(terms->duration_ms = -1), LAPSE_OUT_OF_RANGE);
    expect_eq(REQUEST_WITH(terms->not_before_ms = LIMIT_TIME_MS_MAX + 1), LAPSE_OUT_OF_RANGE);
    expect_eq(REQUEST_WITH(terms->max_uses = LIMIT_USES_MAX + 1), LAPSE_OUT_OF_RANGE);
    expect_eq(REQUEST_WITH(command.type = (enum command_type)0), LAPSE_INVALID_ARGUMENT);
    expect_eq(REQUEST_WITH(command.type = (enum command_type)(COMMAND_LAST + 1)), LAPSE_INVALID_ARGUMENT);
}

#define WITH(kind, change)                                                                                             \
    ({                                                                                                                 \
        struct command command = fixture_about(kind, 3, "user:app1");                                                  \
        change;                                                                                                        \
        validate_command(&command);                                                                                    \
    })

Test(command, every_limit_of_the_other_commands_is_checked)
{
    static char text[600];
    memset(text, 'a', sizeof text);
    expect_eq(WITH(COMMAND_APPROVE, ), LAPSE_OK);
    expect_eq(WITH(COMMAND_REVOKE, command.revoke.reason = slice_of(text, LIMIT_REASON + 1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_DENY, command.deny.reason = slice_str("\x1B[2J")), LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_USE, command.use.count = 0), LAPSE_OUT_OF_RANGE);
    expect_eq(WITH(COMMAND_USE, command.use.count = LIMIT_USES_MAX + 1), LAPSE_OUT_OF_RANGE);
    expect_eq(WITH(COMMAND_ADVANCE, command.advance.max_timers = 0), LAPSE_OUT_OF_RANGE);
    expect_eq(WITH(COMMAND_ADVANCE, command.advance.max_timers = 1; command.key = fixture_key(1)),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_SET_ROLES, command.set_roles.member = slice_str("user:*"); command.set_roles.roles = 31),
              LAPSE_OK);
    expect_eq(WITH(COMMAND_SET_ROLES, command.set_roles.member = slice_str("user:x"); command.set_roles.roles = 64),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_SET_ROLES, command.set_roles.member = slice_str("*")), LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_SET_ROLES, command.set_roles.member = slice_str("a*b")), LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_SET_ROLES, command.set_roles.member = slice_str("a**")), LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_INIT, command.init.first_operator = slice_str("user:ops"); command.init.epoch = 1;
                   command.init.feature_level = LEVEL_OLDEST),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(WITH(COMMAND_INIT, command.init.first_operator = slice_str("user:ops");
                   command.init.cluster = slice_str("c"); command.init.feature_level = LEVEL_OLDEST),
              LAPSE_OUT_OF_RANGE);
}

#define CHANGED(made, change)                                                                                          \
    ({                                                                                                                 \
        struct command command = made;                                                                                 \
        change;                                                                                                        \
        validate_command(&command);                                                                                    \
    })

Test(command, every_limit_of_a_registration_is_checked)
{
    static char text[LIMIT_SCOPE + 1];
    memset(text, 'a', sizeof text);
    expect_eq(CHANGED(full_register(), ), LAPSE_OK);
    static const char *const ids[] = {"", "a b", "a/b", "a:b", "a*", "a\n", "\xC3\xA4"};
    for (size_t i = 0; i < ARRAY_LEN(ids); i++)
        expect_eq(CHANGED(full_register(), command.register_point.point = slice_str(ids[i])), LAPSE_INVALID_ARGUMENT,
                  "%zu", i);
    expect_eq(CHANGED(full_register(), command.register_point.point = slice_of(text, LIMIT_POINT_ID)), LAPSE_OK);
    expect_eq(CHANGED(full_register(), command.register_point.point = slice_of(text, LIMIT_POINT_ID + 1)),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_register(), memset(&command.register_point.instance, 0, 16)), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_register(), command.register_point.lease_ms = LIMIT_LEASE_MS_MIN - 1), LAPSE_OUT_OF_RANGE);
    expect_eq(CHANGED(full_register(), command.register_point.lease_ms = LIMIT_LEASE_MS_MAX + 1), LAPSE_OUT_OF_RANGE);
    static const char *const scopes[] = {"",       " ",     "db ", " db", "db  web",
                                         "web db", "db db", "db/", "d*",  "a b c d e f g h i"};
    for (size_t i = 0; i < ARRAY_LEN(scopes); i++)
        expect_eq(CHANGED(full_register(), command.register_point.scope = slice_str(scopes[i])), LAPSE_INVALID_ARGUMENT,
                  "%zu", i);
    expect_eq(CHANGED(full_register(), command.register_point.scope = slice_str("a b c d e f g h")), LAPSE_OK);
    expect_eq(CHANGED(full_register(), command.register_point.scope = slice_of(text, sizeof text)),
              LAPSE_INVALID_ARGUMENT);
}

Test(command, every_limit_of_receipts_ends_and_sessions_is_checked)
{
    static char text[LIMIT_SESSION_DESCRIPTION + 1];
    memset(text, 'a', sizeof text);
    expect_eq(CHANGED(fixture_receipt(0, 1, RECEIPT_ENFORCED, T0), ), LAPSE_OUT_OF_RANGE);
    expect_eq(CHANGED(fixture_receipt(1, 0, RECEIPT_ENFORCED, T0), ), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(fixture_receipt(1, 1, (enum receipt_level)0, T0), ), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(fixture_receipt(1, 1, RECEIPT_LEASE_EXPIRED, T0), ), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(fixture_receipt(1, 1, RECEIPT_FAILED, LIMIT_TIME_MS_MAX + 1), ), LAPSE_OUT_OF_RANGE);
    expect_eq(CHANGED(full_receipts(), command.record_receipts.receipts.len = 0), LAPSE_OUT_OF_RANGE);
    expect_eq(CHANGED(full_receipts(), command.record_receipts.receipts.len--), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_receipts(), command.key = fixture_key(1)), LAPSE_INVALID_ARGUMENT);
    struct command end = {.type = COMMAND_DEREGISTER_POINT,
                          .deregister_point = {.instance = fixture_random_id(1), .cause = POINT_END_FENCED}};
    expect_eq(CHANGED(end, ), LAPSE_OK);
    expect_eq(CHANGED(end, command.deregister_point.cause = POINT_END_LEFT_OPEN + 1), LAPSE_OUT_OF_RANGE);
    expect_eq(CHANGED(end, command.deregister_point.cause = 0), LAPSE_OUT_OF_RANGE);
    expect_eq(CHANGED(end, command.key = fixture_key(1)), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(end, memset(&command.deregister_point.instance, 0, 16)), LAPSE_INVALID_ARGUMENT);
    struct command begin = full_session(COMMAND_REPORT_SESSION_START);
    expect_eq(CHANGED(begin, memset(&command.report_session_start.instance, 0, 16)), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(begin, memset(&command.report_session_start.session, 0, 16)), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(begin, memset(&command.report_session_start.grant, 0, 16)), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(begin, command.report_session_start.description = slice_str("a\nb")), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(begin, command.report_session_start.description = slice_of(text, sizeof text)),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_session(COMMAND_REPORT_SESSION_END), memset(&command.report_session_end.grant, 0, 16)),
              LAPSE_OK);
    expect_eq(CHANGED(full_session(COMMAND_REPORT_SESSION_END),
                      command.report_session_end.record = slice_str("3 statements\nsha256")),
              LAPSE_OK);
}

Test(command, every_member_of_a_filter_is_checked)
{
    expect_eq(
        CHANGED(full_bulk_revocation(), memset(&command.bulk_revoke.filter, 0, sizeof command.bulk_revoke.filter)),
        LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.states = 1u << GRANT_REVOKED),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.subject = slice_str("a b")),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.resource = slice_str("a//b")),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.requester = slice_str("*")),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.approver = slice_str("\"")),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.ticket = slice_str("a\nb")),
              LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(full_bulk_revocation(), command.bulk_revoke.filter.policy = slice_str("\x01")),
              LAPSE_INVALID_ARGUMENT);
}

Test(command, only_an_enforcer_binding_can_have_a_scope)
{
    struct command bind = fixture_about(COMMAND_SET_ROLES, 0, "user:ops");
    bind.set_roles.member = slice_str("user:ep");
    bind.set_roles.roles = ROLE_ENFORCER | ROLE_AUDITOR;
    bind.set_roles.scope = slice_str("db/* web");
    expect_eq(CHANGED(bind, ), LAPSE_OK);
    expect_round_trip(&bind);
    expect_eq(CHANGED(bind, command.set_roles.roles = ROLE_AUDITOR), LAPSE_INVALID_ARGUMENT);
    expect_eq(CHANGED(bind, command.set_roles.scope = slice_str("web db")), LAPSE_INVALID_ARGUMENT);
}
