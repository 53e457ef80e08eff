#include "tests/unit/store/exposures_fixture.h"

#include "proto/grant/lock.h"
#include "tests/unit/unit.h"

uint64_t must_apply(struct store *store, struct command command)
{
    return fixture_must(store, command, T0).revision;
}

enum lapse_code apply_for_code(struct store *store, struct command command)
{
    return fixture_apply(store, command, T0).error.code;
}

void advance_to(struct store *store, int64_t time_ms)
{
    fixture_must(store, fixture_advance(1), time_ms);
    tasks_advance(store, time_ms);
}

struct command register_command(const char *id, uint64_t instance, enum termination_mode ends)
{
    struct command command = fixture_register(id, instance, SCOPE);
    command.register_point.ends = ends;
    command.register_point.locations = S(LOCATIONS);
    command.register_point.process = fixture_random_id(instance);
    return command;
}

void add_point(struct store *store, const char *id, uint64_t instance, const char *scope)
{
    struct command command = fixture_register(id, instance, scope);
    command.register_point.ends = TERMINATION_WHILE_RUNNING;
    command.register_point.lists_presenters = store_level(store) >= LEVEL_SEVENTH;
    must_apply(store, command);
}

void activate_for(struct store *store, uint64_t number, const char *subject, const char *resource)
{
    must_apply(store, task_request(number, "user:req1", subject, resource));
    must_apply(store, fixture_about(COMMAND_APPROVE, number, "user:app1"));
}

struct store *populate_store(struct store *store, enum termination_mode ends)
{
    must_apply(store, register_command("edge-1", 1, ends));
    points_activate(store, 1);
    activate_for(store, 2, "user:dev2", "db/test/x");
    return store;
}

struct store *new_store(enum termination_mode ends)
{
    return populate_store(fixture_store(NULL), ends);
}

struct store *store_with_logins(void)
{
    struct store *store = store_with_issuer();
    must_apply(store, log_in("user:dev1", 1, NULL));
    must_apply(store, log_in("user:dev2", 2, NULL));
    return populate_store(store, TERMINATION_WHILE_RUNNING);
}

void submit_report(struct store *store, uint64_t instance, uint64_t version, const struct unverified_session *session)
{
    const struct exposure_report set = {.version = version, .revision = store_revision(store)};
    must_apply(store, fixture_report(instance, set, session, session != NULL));
}

void report_grant(struct store *store, uint64_t instance, uint64_t version, uint64_t number)
{
    const struct grant grant = fixture_get(store, number);
    struct unverified_session session = fixture_unverified(number, number);
    session.subject = grant.subject;
    session.resource = grant.resource;
    submit_report(store, instance, version, &session);
}

struct command scan_command(uint64_t instance, uint64_t revision)
{
    return fixture_report(instance, (struct exposure_report){1, revision, revision}, NULL, 0);
}

struct command revoke_command(uint64_t grant)
{
    return fixture_about(COMMAND_REVOKE, grant, "user:ops");
}

struct command revocation_by(struct store_filter filter)
{
    return (struct command){.type = COMMAND_BULK_REVOKE, .principal = S("user:ops"), .bulk_revoke.filter = filter};
}

struct command offboard_command(const char *person)
{
    return (struct command){.type = COMMAND_OFFBOARD,
                            .principal = S("user:ops"),
                            .offboard = {.subject = S(person), .reason = S("left the company")}};
}

struct command lock_command(enum lock_kind kind, const char *target)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(lock_encode(&(struct lock){.kind = kind, .target = S(target), .reason = S("stolen")}, &value)));
    const struct command command = {.type = COMMAND_LOCK, .principal = S("user:ops"), .lock.lock = keep(&value)};
    buf_free(&value);
    return command;
}

enum outcome outcome_of(const struct store *store, uint64_t barrier)
{
    return points_barrier(store, barrier).outcome;
}

enum outcome confirm_barrier(struct store *store, uint64_t barrier)
{
    struct random_id instance;
    advance_to(store, store_time_ms(store));
    for (uint32_t at = 0; store_barrier_next_waiting(store, barrier, &at, &instance);) {
        uint64_t number;
        memcpy(&number, instance.bytes, sizeof number);
        must_apply(store, fixture_receipt(barrier, number, RECEIPT_ENFORCED, T0));
    }
    expect(points_barrier(store, barrier).done);
    return outcome_of(store, barrier);
}

enum outcome apply_and_confirm(struct store *store, struct command command)
{
    return confirm_barrier(store, must_apply(store, command));
}

static bool note_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    struct listing *listing = arg;
    listing->n++;
    if (exposure->id > listing->last.id)
        listing->last = *exposure;
    return true;
}

struct listing list_exposures(const struct store *store, struct exposure_selector selector)
{
    struct listing listing = {0};
    store_exposure_list(store, &selector, (struct slice){0}, note_exposure, &listing);
    return listing;
}

struct exposure only_exposure(const struct store *store)
{
    const struct listing listing = list_exposures(store, EVERYTHING);
    expect(listing.n == 1 && store_exposures_open(store) == 1, "%u are open", listing.n);
    return listing.last;
}

void extend_grant(struct store *store, uint64_t number, uint64_t old, const char *requester, const char *ticket)
{
    must_apply(store, (struct command){.type = COMMAND_REQUEST,
                                       .principal = S(requester),
                                       .request = {.grant = fixture_id(number),
                                                   .terms = {.extends = fixture_id(old),
                                                             .justification = S("not done yet"),
                                                             .ticket = S(ticket),
                                                             .duration_ms = 10 * MINUTE_MS}}});
    expect_eq(fixture_state(store, number), GRANT_ACTIVE);
}

struct store *store_for_tasks(void)
{
    struct store *store = store_with_issuer();
    struct slice all = S("*"), resources[] = {S("mcp/work/a"), all};
    struct policy_rule rules[] = {{.name = S("work"), .budget = {.time_ms = HOUR_MS, .helpers = 4, .pause_ms = 1}},
                                  {.name = S("rest")}};
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        rules[i].requesters = rules[i].subjects = (struct policy_patterns){&all, 1};
        rules[i].resources = (struct policy_patterns){&resources[i], 1};
        rules[i].automatic = true;
        rules[i].delegation_depth = 3;
    }
    must_apply(store, give_roles("spiffe://a/*", ROLE_REQUESTER));
    must_apply(store, fixture_applying(&(struct policy){.name = S("p"), .rules = rules, .n_rules = ARRAY_LEN(rules)}));
    add_point(store, "mcp", 1, "mcp/*");
    add_point(store, "db", 2, "db/*");
    return store;
}

struct store *store_with_task(bool has_ancestor)
{
    struct store *store = store_for_tasks();
    must_apply(store, task_request(4, HELPER2, NULL, "db/x"));
    struct command request = task_request(5, AGENT, NULL, "mcp/*");
    request.request.terms.ticket = S("T-5");
    must_apply(store, request);
    must_apply(store, has_ancestor ? task_delegate(2, 5, AGENT, AGENT) : task_request(2, AGENT, NULL, "mcp/work/a"));
    request = task_request(3, AGENT, HELPER, "db/x");
    request.request.terms.duration_ms = 10 * MINUTE_MS;
    const struct grant helper = task_create_grant(store, request, T0);
    expect(task_has(&helper, 2) && helper.state == GRANT_ACTIVE);
    return store;
}
