/* Fuzzes commands. The input is decoded, validated, and applied to a store with a few grants. A decoded command must
 * survive a round trip. */
#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/policy/issuer.h"
#include "store/exposures.h"
#include "store/store.h"
#include "tests/fuzz/fuzz_command.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void apply_command(struct store *store, const struct command *command, int64_t time_ms)
{
    struct store_outcome outcome;
    uint64_t before = store_revision(store);
    store_apply(store, command, time_ms, NULL, NULL, &outcome);
    CHECK(store_revision(store) - before == outcome.n_events);
}

/* Adds an enforcement point with a session under an active grant, a barrier that waits for it, and the exposure of a
 * deregistered point. */
static void add_point(struct store *store)
{
    struct command join = {
        .type = COMMAND_REGISTER_POINT, .principal = slice_str("user:a"), .register_point.point = slice_str("edge-1")};
    struct command request = {.type = COMMAND_REQUEST, .principal = slice_str("user:a")};
    struct command approve = {.type = COMMAND_APPROVE, .principal = slice_str("user:c")};
    struct command session = {.type = COMMAND_REPORT_SESSION_START, .principal = slice_str("user:a")};
    struct command revoke = {.type = COMMAND_REVOKE, .principal = slice_str("user:a"), .revoke.grant = {{5}}};
    join.register_point.instance.bytes[0] = 1;
    join.register_point.scope = slice_str("db/*");
    join.register_point.feature_level = level_newest();
    join.register_point.lease_ms = 3000;
    join.register_point.ends = TERMINATION_WHILE_RUNNING;
    join.register_point.locations = slice_str("db/* db-1");
    apply_command(store, &join, 1000);
    request.request.terms.subject = slice_str("user:b");
    request.request.terms.resource = slice_str("db/x");
    request.request.terms.actions[0] = slice_str("read");
    request.request.terms.n_actions = 1;
    request.request.terms.justification = slice_str("to be used");
    request.request.terms.duration_ms = 1000000;
    for (uint8_t id = FUZZ_ACTIVE_GRANT; id <= 5; id++) {
        request.request.grant.bytes[0] = approve.approve.grant.bytes[0] = id;
        apply_command(store, &request, 1000);
        apply_command(store, &approve, 1000);
    }
    session.report_session_start.instance = join.register_point.instance;
    session.report_session_start.session.bytes[0] = 1;
    session.report_session_start.grant.bytes[0] = FUZZ_ACTIVE_GRANT;
    apply_command(store, &session, 1000);
    apply_command(store, &revoke, 1000);
    CHECK(store_revision(store) == FUZZ_BARRIER);

    join.register_point.instance.bytes[0] = 9;
    join.register_point.point = slice_str("edge-9");
    join.register_point.scope = slice_str("db/* web");
    join.register_point.locations = slice_str("db/* db-1\ndb/* db-2\nweb web-1");
    apply_command(store, &join, 1000);
    apply_command(store,
                  &(struct command){.type = COMMAND_DEREGISTER_POINT,
                                    .deregister_point = {.instance = {{9}}, .cause = POINT_END_LEASE_EXPIRED}},
                  1000);
    CHECK(store_revision(store) == FUZZ_EXPOSURE && store_exposures_open(store) == 1);
}

/* Adds an issuer and a logged-in user. */
static void add_login(struct store *store)
{
    struct buf value;
    const struct issuer issuer = {.name = slice_str("corp"),
                                  .url = slice_str("https://login.corp.example"),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("email")};
    const struct login login = {.subject = slice_str("user:dev6"),
                                .key = slice_str(FUZZ_LOGIN_KEY),
                                .issuer = issuer.name,
                                .issuer_subject = slice_str("00u1"),
                                .until_ms = -1000000};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(issuer_encode(&issuer, &value)));
    apply_command(store,
                  &(struct command){.type = COMMAND_PUT_ISSUER,
                                    .principal = slice_str("user:a"),
                                    .put_issuer.issuer = buf_slice(&value)},
                  1000);
    buf_clear(&value);
    CHECK(lapse_is_ok(login_encode(&login, &value)));
    apply_command(store, &(struct command){.type = COMMAND_LOG_IN, .log_in.login = buf_slice(&value)}, 1000);
    CHECK(store_login_is_live(store, login.subject, login.key));
    buf_free(&value);
}

static struct store *seeded_store(uint32_t level)
{
    struct store *store = store_new(NULL);
    struct command init = {.type = COMMAND_INIT, .init = {.epoch = 1, .cluster = slice_str("fuzz"), .roles = ROLE_ALL}};
    struct command bind = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:a"), .set_roles.roles = ROLE_APPROVER};
    init.init.first_operator = slice_str("user:a");
    init.init.feature_level = level;
    apply_command(store, &init, 1000);
    bind.set_roles.member = slice_str("user:c"); /* A request is rejected unless it has a possible approver. */
    apply_command(store, &bind, 1000);
    struct command request = {.type = COMMAND_REQUEST, .principal = slice_str("user:a"), .request.grant = {{1}}};
    request.request.terms.subject = slice_str("user:b");
    request.request.terms.resource = slice_str("db/*");
    request.request.terms.actions[0] = slice_str("read");
    request.request.terms.n_actions = 1;
    request.request.terms.justification = slice_str("to be asked");
    request.request.terms.duration_ms = 1000;
    apply_command(store, &request, 1000);
    request.request.grant.bytes[0] = 2;
    apply_command(store, &request, 1000);
    add_point(store);
    add_login(store);
    CHECK(store_barriers_open(store) == 1);
    return store;
}

static void check_round_trip(const struct command *command)
{
    struct command again;
    struct buf first, second;
    buf_init(&first, 2 * LIMIT_COMMAND_BYTES);
    buf_init(&second, 2 * LIMIT_COMMAND_BYTES);
    CHECK(lapse_is_ok(command_encode(command, &first)));
    CHECK(lapse_is_ok(command_decode(buf_slice(&first), &again)));
    CHECK(lapse_is_ok(command_encode(&again, &second)));
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_free(&first);
    buf_free(&second);
}

static void apply_at_level(uint32_t level, struct command command)
{
    struct store *store = seeded_store(level);
    apply_command(store, &command, 2000);
    /* Complete the barrier, so that its outcome includes the exposures that the fuzzed command has reported. */
    if (command.type == COMMAND_REPORT_EXPOSURES)
        apply_command(store,
                      &(struct command){.type = COMMAND_DEREGISTER_POINT,
                                        .deregister_point = {.instance = {{1}}, .cause = POINT_END_LEASE_EXPIRED}},
                      2000);
    apply_command(store, &command, 1LL << 40);
    apply_command(store, &(struct command){.type = COMMAND_ADVANCE, .advance.max_timers = 100}, INT64_MAX);
    store_free(store);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct command command;
    if (!lapse_is_ok(command_decode(slice_of(data, size), &command)))
        return 0;
    check_round_trip(&command);
    for (uint32_t level = LEVEL_OLDEST; level <= level_newest(); level++)
        apply_at_level(level, command);
    return 0;
}
