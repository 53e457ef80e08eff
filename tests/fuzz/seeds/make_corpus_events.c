/* Seeds for governance: each of its commands, a snapshot with each kind of object, and the events that the store emits
 * for them.
 *
 * One scenario covers a policy, eligibilities and a campaign, a break-glass grant and its review, a token, enforcement
 * points, locks, an offboarding, logins and a webhook. Each command that is passed to apply_and_seed becomes a seed,
 * with a principal that has all roles in fuzz_command.c's store. The first event of each type also becomes a seed. */
#include <stdio.h>

#include "base/check.h"
#include "base/limits.h"
#include "proto/api/json.h"
#include "proto/command/event_types.h"
#include "proto/grant/lock.h"
#include "proto/grant/standing.h"
#include "proto/model.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/issuer.h"
#include "store/policy/limits.h"
#include "tests/fuzz/fuzz_command.h"
#include "tests/fuzz/seeds/make_corpus.h"
#include "tests/unit/store/governed_fixture.h"

#define HOUR_MS (3600LL * 1000)
#define DAY_MS (24 * HOUR_MS)

struct scenario {
    struct store *store;
    int64_t now_ms;
    struct event_types told; /* Event types that already have a seed. */
};

static void on_event(void *arg, const struct store_event *event)
{
    struct scenario *scenario = arg;
    char name[64];
    if (event_types_have(scenario->told, event->type))
        return;
    event_types_add(&scenario->told, event->type);
    (void)snprintf(name, sizeof name, "event-%s", store_event_name(event->type));
    seed_write("json", name, SEED_NO_PREFIX, event->encoded);
    struct buf text;
    buf_init(&text, LIMIT_JSON_OUT);
    CHECK(lapse_is_ok(json_of_message("lapse.v1.Event", event->encoded, &text)));
    (void)snprintf(name, sizeof name, "text-%s", store_event_name(event->type));
    seed_write("json", name, SEED_NO_PREFIX, buf_slice(&text));
    buf_free(&text);
}

static void apply_step(struct scenario *scenario, struct command command)
{
    struct store_outcome outcome;
    store_apply(scenario->store, &command, scenario->now_ms, on_event, scenario, &outcome);
    if (outcome.error.code != LAPSE_OK)
        (void)fprintf(stderr, "make-corpus: %s\n", outcome.error.message);
    CHECK(outcome.error.code == LAPSE_OK);
}

/* Applies a command and also writes it as the seed `name`. */
static void apply_and_seed(struct scenario *scenario, const char *name, struct command command)
{
    struct command seed = command;
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    seed.principal = command.principal.len == 0 ? command.principal : slice_str("user:a");
    lapse_result result = command_encode(&seed, &bytes);
    CHECK(lapse_is_ok(result));
    seed_write("command", name, SEED_NO_PREFIX, buf_slice(&bytes));
    buf_free(&bytes);
    apply_step(scenario, command);
}

static struct command by_ops(enum command_type type, const char *name, const char *text)
{
    struct command command = {.type = type, .principal = slice_str("user:ops")};
    if (name[0] != '\0')
        command_set_name(&command, slice_str(name));
    if (text[0] != '\0')
        command_set_reason(&command, slice_str(text));
    return command;
}

/* Takes ownership of `bytes` and returns its content, which is valid until the next call. */
static struct slice retain_value(lapse_result result, struct buf *bytes)
{
    static struct buf last;
    CHECK(lapse_is_ok(result));
    buf_free(&last);
    last = *bytes;
    return buf_slice(&last);
}

static struct command with_value(enum command_type type, struct slice value)
{
    struct command command = {.type = type, .principal = slice_str("user:ops")};
    command_set_object(&command, value);
    return command;
}

/* --- Steps of the scenario ---------------------------------------------------------------------------------------- */

static void put_eligibility(struct scenario *scenario, const char *name, const char *member)
{
    struct buf bytes;
    struct eligibility eligibility = {.name = slice_str(name),
                                      .member = slice_str(member),
                                      .resources = {slice_str("db/*")},
                                      .n_resources = 1,
                                      .actions = {slice_str("read")},
                                      .n_actions = 1,
                                      .reason = slice_str("on call"),
                                      .expires_ms = T0 + 30 * DAY_MS};
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = eligibility_encode(&eligibility, &bytes);
    apply_and_seed(scenario, "put-eligibility", with_value(COMMAND_PUT_ELIGIBILITY, retain_value(result, &bytes)));
}

static void start_campaign(struct scenario *scenario, const char *name)
{
    struct buf bytes;
    struct campaign campaign = {.name = slice_str(name),
                                .members = {slice_str("user:dev*")},
                                .n_members = 1,
                                .resources = {slice_str("db/*")},
                                .n_resources = 1,
                                .due_ms = T0 + 20 * DAY_MS,
                                .reason = slice_str("the quarter")};
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = campaign_encode(&campaign, &bytes);
    apply_and_seed(scenario, "start-campaign", with_value(COMMAND_START_CAMPAIGN, retain_value(result, &bytes)));
}

static void seed_eligibilities(struct scenario *scenario)
{
    put_eligibility(scenario, "orders", "user:dev1");
    put_eligibility(scenario, "once", "user:dev3");
    start_campaign(scenario, "quarter");
    start_campaign(scenario, "short");
    struct command certify = by_ops(COMMAND_CERTIFY_ELIGIBILITY, "orders", "still on call");
    certify.certify_eligibility.expires_ms = T0 + 60 * DAY_MS;
    apply_and_seed(scenario, "certify", certify);
    apply_and_seed(scenario, "close-campaign", by_ops(COMMAND_CLOSE_CAMPAIGN, "short", "a mistake"));
    apply_and_seed(scenario, "remove-eligibility", by_ops(COMMAND_REMOVE_ELIGIBILITY, "once", "over"));
}

/* Creates two break-glass grants. One is reviewed, and the other's review becomes overdue. */
static void seed_reviews(struct scenario *scenario)
{
    for (uint64_t i = 1; i <= 2; i++) {
        struct command request = fixture_request(i);
        request.request.terms.break_glass = true;
        request.request.terms.duration_ms = HOUR_MS;
        apply_step(scenario, request);
    }
    struct command set_token = fixture_about(COMMAND_SET_TOKEN, 1, "user:req1");
    set_token.set_token.token_sha256 = slice_str("0123456789abcdef0123456789abcdef");
    apply_and_seed(scenario, "set-token", set_token);
    apply_step(scenario, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    struct command close = fixture_about(COMMAND_CLOSE_REVIEW, 1, "user:b1");
    close.close_review.verdict = 1;
    close.close_review.comment = slice_str("the database was down");
    apply_and_seed(scenario, "close-review", close);
    scenario->now_ms += 31000;
    apply_step(scenario, fixture_advance(100));
}

static void put_lock(struct scenario *scenario, const char *name, enum lock_kind kind, const char *target,
                     int64_t until_ms)
{
    struct buf bytes;
    struct lock lock = {
        .kind = kind, .target = slice_str(target), .reason = slice_str("incident"), .until_ms = until_ms};
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = lock_encode(&lock, &bytes);
    apply_and_seed(scenario, name, with_value(COMMAND_LOCK, retain_value(result, &bytes)));
}

static void seed_locks(struct scenario *scenario)
{
    apply_step(scenario, fixture_register("edge-2", 2, "db/*"));
    put_lock(scenario, "lock-subject", LOCK_SUBJECT, "user:dev2", 0);
    put_lock(scenario, "lock-resource", LOCK_RESOURCE, "web/*", T0 + 10 * DAY_MS);
    put_lock(scenario, "lock-point", LOCK_POINT, "edge-9", 0);
    put_lock(scenario, "lock-resource-ended", LOCK_RESOURCE, "vm/a", 0);
    apply_and_seed(scenario, "unlock", by_ops(COMMAND_UNLOCK, "resource:vm/a", "found again"));
    struct command offboard = by_ops(COMMAND_OFFBOARD, "", "left the company");
    offboard.offboard.subject = slice_str("user:dev4");
    apply_and_seed(scenario, "offboard", offboard);
}

/* The second break-glass grant gets a session and is revoked. The enforcement point then sends a FAILED receipt, and
 * its lease expires. */
static void seed_enforcement(struct scenario *scenario)
{
    struct command bind = by_ops(COMMAND_SET_ROLES, "", "");

    bind.set_roles.member = slice_str("user:new");
    bind.set_roles.roles = ROLE_ENFORCER;
    bind.set_roles.scope = slice_str("db/* web/*");
    apply_step(scenario, bind);
    apply_step(scenario, fixture_session(COMMAND_REPORT_SESSION_START, 1, 1, 2, "sshd pts/3"));
    apply_step(scenario, fixture_session(COMMAND_REPORT_SESSION_END, 1, 1, 0, ""));
    struct command reports[] = {fixture_session(COMMAND_REPORT_SESSION_START, 2, 1, 2, "sshd pts/4"),
                                fixture_session(COMMAND_REPORT_SESSION_END, 2, 1, 0, "")};
    reports[1].principal = slice_str("user:a");
    apply_and_seed(scenario, "record-reports", fixture_reports(reports, ARRAY_LEN(reports)));
    apply_step(scenario, fixture_about(COMMAND_REVOKE, 2, "user:ops"));
    apply_step(scenario, fixture_receipt(store_revision(scenario->store), 1, RECEIPT_FAILED, scenario->now_ms));
    apply_step(scenario, (struct command){
                             .type = COMMAND_DEREGISTER_POINT,
                             .deregister_point = {.instance = fixture_random_id(1), .cause = POINT_END_LEASE_EXPIRED}});
}

static void put_issuer(struct scenario *scenario, const char *name)
{
    struct buf bytes;
    const struct issuer issuer = {.name = slice_str(name),
                                  .url = slice_str("https://login.corp.example"),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("preferred_username"),
                                  .person.groups = slice_str("groups")};
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = issuer_encode(&issuer, &bytes);
    apply_and_seed(scenario, "put-issuer", with_value(COMMAND_PUT_ISSUER, retain_value(result, &bytes)));
}

static void seed_login(struct scenario *scenario, const char *name, enum command_type type, const char *subject,
                       const char *key)
{
    struct buf bytes;
    const struct login login = {.subject = slice_str(subject),
                                .key = slice_str(key),
                                .groups = {slice_str("group:dba"), slice_str("group:oncall")},
                                .n_groups = 2,
                                .issuer = slice_str("corp"),
                                .issuer_subject = slice_str(strcmp(subject, "user:dev6") == 0 ? "00u1" : "00u2"),
                                .until_ms = -HOUR_MS,
                                .authenticated_ms = T0,
                                .authenticated_by = slice_str("phr")};
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = login_encode(&login, &bytes);
    struct command command = {.type = type};
    command_set_object(&command, retain_value(result, &bytes));
    apply_and_seed(scenario, name, command);
}

static void add_account(struct scenario *scenario, const char *name, struct account account)
{
    struct buf bytes;
    account.person = slice_str("user:dev5");
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = account_encode(&account, &bytes);
    struct command command = with_value(COMMAND_ADD_ACCOUNT, retain_value(result, &bytes));
    if (account.key.len > 0)
        command.principal = account.person;
    apply_and_seed(scenario, name, command);
}

static void seed_accounts(struct scenario *scenario)
{
    const struct account expected = {.key = slice_str("a key that comes with a login..."), .until_ms = -60000};
    const char *ids[] = {"00u5", "00u6"};
    for (size_t i = 0; i < ARRAY_LEN(ids); i++)
        add_account(scenario, "add-account", (struct account){.issuer = slice_str("corp"), .id = slice_str(ids[i])});
    add_account(scenario, "expect-account", expected);
    apply_and_seed(scenario, "remove-account", by_ops(COMMAND_REMOVE_ACCOUNT, "corp 00u6", "left"));
}

/* The login with FUZZ_LOGIN_KEY also exists in fuzz_command.c's store. */
static void seed_logins(struct scenario *scenario)
{
    struct command log_out = by_ops(COMMAND_LOG_OUT, "", "a laptop is gone");
    log_out.log_out.subject = slice_str("user:dev6");
    put_issuer(scenario, "corp");
    put_issuer(scenario, "old");
    apply_and_seed(scenario, "remove-issuer", by_ops(COMMAND_REMOVE_ISSUER, "old", "moved"));
    seed_login(scenario, "log-in", COMMAND_LOG_IN, "user:dev5", "a key that only this one shows..");
    seed_login(scenario, "log-in-again", COMMAND_LOG_IN, "user:dev6", FUZZ_LOGIN_KEY);
    seed_login(scenario, "renew-login", COMMAND_RENEW_LOGIN, "user:dev6", FUZZ_LOGIN_KEY);
    apply_and_seed(scenario, "log-out", log_out);
    apply_and_seed(scenario, "free-name", by_ops(COMMAND_RELEASE_NAME, "user:dev6", ""));
    struct command certificate = by_ops(COMMAND_REGISTER_CERTIFICATE, "", "");
    certificate.register_certificate.expires_ms = T0 + 365 * DAY_MS;
    apply_and_seed(scenario, "register-certificate", certificate);
}

static void seed_webhook(struct scenario *scenario)
{
    apply_and_seed(scenario, "hook-done",
                   (struct command){.type = COMMAND_SET_WEBHOOK_CURSOR,
                                    .set_webhook_cursor = {.name = slice_str("chat"), .revision = 3}});
}

static void far_nodes(struct scenario *scenario)
{
    apply_and_seed(scenario, "record-clock-offset",
                   (struct command){.type = COMMAND_RECORD_CLOCK_OFFSET, .record_clock_offset.ahead_ms = 1000});
    apply_and_seed(scenario, "record-settled-revision",
                   (struct command){.type = COMMAND_RECORD_SETTLED_REVISION, .record_settled_revision.revision = 1});
    struct command verify = by_ops(COMMAND_VERIFY_REVOCATIONS, "", "");
    verify.verify_revocations = (struct command_verify_revocations){slice_str("user:dev1")};
    apply_and_seed(scenario, "verify-revocations", verify);
    apply_and_seed(scenario, "allow-far-nodes", (struct command){.type = COMMAND_ALLOW_DISTANT_NODES});
    struct command prefer = by_ops(COMMAND_PREFER_LEADER, "", "");
    prefer.prefer_leader.preference = slice_str("\n\2\10\2\n\2\10\1"); /* Node 2, then node 1. */
    apply_and_seed(scenario, "prefer-leader", prefer);
    struct command members = {.type = COMMAND_RECORD_MEMBERS, .record_members.members = slice_str("\n\5\10\1\22\1a")};
    apply_and_seed(scenario, "record-first-members", members);
    members.record_members = (struct command_record_members){slice_str("\n\5\10\1\22\1b"), slice_str("user:ops")};
    apply_and_seed(scenario, "record-members", members);
}

static void seed_probe_report(struct scenario *scenario)
{
    const struct probe_report report = {.target = slice_str("orders-db"),
                                        .kind = slice_str("postgresql"),
                                        .resource = slice_str("db/prod/orders"),
                                        .rounds = 60,
                                        .violations = 1,
                                        .revoked_ms_max = 9,
                                        .finding = slice_str("a session went on")};
    struct command bind = by_ops(COMMAND_SET_ROLES, "", "");
    bind.set_roles.member = slice_str("user:ops");
    bind.set_roles.roles = ROLE_OPERATOR | ROLE_PROBER;
    apply_step(scenario, bind);
    apply_and_seed(scenario, "report-probe", fixture_report_probe("user:ops", &report));
}

/* Starts two AI agent tasks. One has a helper agent and a refused request, and remains for the snapshot. The other task
 * is revoked. */
static void seed_tasks(struct scenario *scenario)
{
    struct policy_rule rule = governed_rule("agents", "mcp/*");
    rule.automatic = true;
    rule.purpose = slice_str("read");
    rule.responsible = (struct policy_patterns){&(struct slice){(const uint8_t *)"user:*", 6}, 1};
    rule.budget = (struct task_budget){DAY_MS, 10, 2, 20, HOUR_MS};
    struct command policy = by_ops(COMMAND_APPLY_POLICY, "", ""), request = fixture_request(6701);
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(
        policy_encode(&(struct policy){.name = slice_str("agents"), .rules = &rule, .n_rules = 1}, &bytes)));
    policy.apply_policy.policy = buf_slice(&bytes);
    apply_and_seed(scenario, "apply-policy-with-budget", policy);
    buf_free(&bytes);
    request.principal = slice_str("user:req2");
    request.request.terms.subject = slice_str("spiffe://a/agent");
    request.request.terms.resource = slice_str("mcp/db/query");
    request.request.terms.policy = slice_str("agents");
    apply_step(scenario, request);
    request.request.grant = fixture_id(6702);
    apply_step(scenario, request);
    request.request.grant = fixture_id(6703);
    request.request.terms.task_id = fixture_id(6701);
    request.request.terms.subject = slice_str("spiffe://a/helper");
    apply_and_seed(scenario, "request-in-task", request);
    apply_step(scenario, fixture_about(COMMAND_REVOKE, 6703, "user:ops"));
    apply_step(scenario, fixture_about(COMMAND_REVOKE, 6702, "user:ops"));
}

static void seed_standing_access(struct scenario *scenario)
{
    static uint8_t storage[256];
    const struct standing_finding finding = {
        .kind = slice_str("login"), .account = slice_str("dev1"), .detail = slice_str("may log in")};
    const struct standing_scan scan = {.resource = slice_str("db/prod/orders"),
                                       .program = slice_str("proxy"),
                                       .database = slice_str("orders"),
                                       .interval_ms = 3600000};
    struct command bind = by_ops(COMMAND_SET_ROLES, "", ""), command = by_ops(COMMAND_REPORT_STANDING_ACCESS, "", "");
    struct buf bytes;
    buf_init(&bytes, sizeof storage);
    struct wire_writer writer = wire_writer(&bytes);
    standing_scan_write(&writer, &scan);
    standing_finding_put(&writer, FIELD_STANDING_SCAN_CHANGES, &finding);
    CHECK(!writer.failed);
    command.report_standing_access.scan = slice_of(memcpy(storage, bytes.data, bytes.len), bytes.len);
    buf_free(&bytes);
    bind.set_roles.member = command.principal = slice_str("spiffe://a/proxy");
    bind.set_roles.roles = ROLE_ENFORCER;
    apply_step(scenario, bind);
    apply_and_seed(scenario, "report-standing", command);
}

static void seed_uses(struct scenario *scenario)
{
    const struct grant_use use = {.count = 3, .first_ms = T0, .last_ms = T0 + 1};
    struct command request = fixture_request(53);
    request.principal = request.request.terms.subject = slice_str("user:req2");
    fixture_open(scenario->store, "use");
    apply_step(scenario, request);
    apply_step(scenario, fixture_about(COMMAND_APPROVE, 53, "user:app1"));
    apply_and_seed(scenario, "record-use",
                   fixture_record_use(3, (struct use_batch){.sequence = 1, .through_ms = T0}, 53, use));
}

static void role_expiry(struct scenario *scenario)
{
    struct command command = by_ops(COMMAND_SET_ROLE_EXPIRY, "", "for the yearly audit");
    command.set_role_expiry.owner = slice_str("user:ops");
    command.set_role_expiry.member = slice_str("group:auditors");
    command.set_role_expiry.roles = ROLE_AUDITOR;
    command.set_role_expiry.expires_ms = -LIMIT_ROLE_EXPIRY_BRIEF_MS;
    apply_and_seed(scenario, "set-role-term", command);
}

static void seed_changes(struct scenario *scenario, struct policy_rule *rule)
{
    struct command singles[] = {governed_policy(rule, 1), by_ops(COMMAND_SET_ROLE_EXPIRY, "", "")};
    singles[1].set_role_expiry.owner = slice_str("user:ops");
    singles[1].set_role_expiry.member = slice_str("group:reviewers");
    singles[1].set_role_expiry.roles = ROLE_APPROVER;
    singles[1].set_role_expiry.expires_ms = T0 + 90 * DAY_MS;
    apply_and_seed(scenario, "apply-changes", fixture_changes(scenario->store, singles, 2));
}

/* Removes a role from two users at once, which exceeds the limit for automatic revocations. Each time, the revocations
 * wait in a hold for an operator. The holds are confirmed, dismissed and left open. */
static void seed_holds(struct scenario *scenario)
{
    static const uint8_t one_mover[] = {1 << 3, 1};
    struct command set = by_ops(COMMAND_SET_LIFECYCLE, "", ""), bind = by_ops(COMMAND_SET_ROLES, "", "");
    set.set_lifecycle.settings = slice_of(one_mover, sizeof one_mover);
    apply_and_seed(scenario, "set-lifecycle", set);
    struct policy_rule rule = governed_rule("any", "*");
    apply_step(scenario, governed_policy(&rule, 1));
    bind.set_roles.member = slice_str("user:mover*");
    for (uint64_t round = 0; round < 3; round++) {
        bind.set_roles.roles = ROLE_REQUESTER;
        apply_step(scenario, bind);
        apply_step(scenario, fixture_advance(1000));
        for (uint64_t i = 0; round < 2 && i < 2; i++) {
            struct command request = fixture_request(900 + 2 * round + i);
            request.principal = request.request.terms.subject = slice_str(i == 0 ? "user:mover1" : "user:mover2");
            request.request.terms.resource = slice_str("moved/x");
            apply_step(scenario, request);
        }
        bind.set_roles.roles = 0;
        apply_step(scenario, bind);
        apply_step(scenario, fixture_advance(1000));
        if (round == 0)
            apply_and_seed(scenario, "confirm-hold", by_ops(COMMAND_CONFIRM_HOLD, "roles", "seen"));
        if (round == 1)
            apply_and_seed(scenario, "dismiss-hold", by_ops(COMMAND_DISMISS_HOLD, "roles", "seen"));
        apply_step(scenario, fixture_advance(1000));
    }
}

static void seed_scim_resource(struct scenario *scenario, const char *seed, struct scim_resource resource)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    scim_resource_write(&writer, &resource);
    apply_and_seed(scenario, seed,
                   (struct command){.type = COMMAND_PUT_SCIM_RESOURCE,
                                    .put_scim_resource.resource = retain_value(lapse_ok(), &bytes)});
}

/* Disables one user, and disables and re-enables another. */
static void seed_leavers(struct scenario *scenario)
{
    const struct slice user = slice_str("hr Users 00000000000000000000000000000001"),
                       other = slice_str("hr Users 00000000000000000000000000000002"),
                       group = slice_str("hr Groups 00000000000000000000000000000003");
    struct command members = {.type = COMMAND_UPDATE_SCIM_MEMBERS,
                              .update_scim_members = {.name = group, .user_ids = scim_id_of(user)}};
    static const char *const senders[] = {"hr", "old"};
    for (size_t i = 0; i < ARRAY_LEN(senders); i++) {
        const uint8_t token[32] = {(uint8_t)i};
        struct buf bytes;
        buf_init(&bytes, LIMIT_OBJECT_BYTES);
        struct wire_writer writer = wire_writer(&bytes);
        scim_client_write(
            &writer, &(struct scim_client){slice_str(senders[i]), slice_str("corp"), slice_of(token, sizeof token)});
        apply_and_seed(scenario, "put-scim-sender",
                       with_value(COMMAND_PUT_SCIM_CLIENT, retain_value(lapse_ok(), &bytes)));
    }
    apply_and_seed(scenario, "remove-scim-sender", by_ops(COMMAND_REMOVE_SCIM_CLIENT, "old", "moved"));
    seed_scim_resource(scenario, "scim-put-group", (struct scim_resource){group, slice_str("dba")});
    seed_scim_resource(scenario, "scim-put-user",
                       (struct scim_resource){user, slice_str("dev5"), slice_str("00u5"), true, slice_str("{}")});
    seed_scim_resource(scenario, "scim-put-user", (struct scim_resource){other, slice_str("dev7"), slice_str("00u7")});
    apply_step(scenario, members);
    members.update_scim_members.add = 1;
    apply_and_seed(scenario, "scim-members", members);
    apply_and_seed(scenario, "scim-delete",
                   (struct command){.type = COMMAND_DELETE_SCIM_RESOURCE, .delete_scim_resource.name = other});
    apply_and_seed(scenario, "enable", by_ops(COMMAND_ENABLE_ACCOUNT, "corp 00u7", "deleted by mistake"));
}

static void new_epoch(struct scenario *scenario)
{
    const uint64_t epoch = epoch_after(store_epoch(scenario->store), 0, 1);
    struct command open = by_ops(COMMAND_OPEN_CLUSTER, "", "");
    apply_and_seed(
        scenario, "begin-epoch",
        (struct command){.type = COMMAND_BEGIN_EPOCH,
                         .begin_epoch = {.epoch = epoch, .keep_grants = 1, .reason = slice_str("restored")}});
    open.open_cluster.epoch = epoch;
    apply_and_seed(scenario, "open-cluster", open);
}

static void wrong_clocks(struct scenario *scenario)
{
    struct command set = by_ops(COMMAND_SET_TIME, "", "");
    set.set_time.time_ms = scenario->now_ms + DAY_MS;
    apply_and_seed(scenario, "doubt-time", (struct command){.type = COMMAND_MARK_TIME_UNVERIFIED});
    apply_and_seed(scenario, "set-time", set);
}

static void policies(struct scenario *scenario, struct policy_rule *rule)
{
    apply_and_seed(scenario, "apply-policy", governed_policy(rule, 1));
    struct command remove = by_ops(COMMAND_REMOVE_POLICY, "other", "not needed");
    fixture_open(scenario->store, "other");
    apply_and_seed(scenario, "remove-policy", remove);
}

/* Registers an enforcement point, whose ID then belongs to its principal. */
static void owned_point(struct scenario *scenario)
{
    struct command command = fixture_register("edge-3", 3, "db/*");
    apply_step(scenario, command);
    const struct catalog catalog = {.point = slice_str("edge-3"),
                                    .entries = {{slice_str("db/prod/orders"), {slice_str("read")}, 1}},
                                    .n_entries = 1,
                                    .connectable = true};
    apply_and_seed(scenario, "set-catalog", fixture_set_catalog("user:ep", &catalog));
}

/* Leaves one exposure open, for the snapshot. */
static void seed_exposures(struct scenario *scenario)
{
    const struct unverified_session sessions[] = {fixture_unverified(1, 53), fixture_unverified(2, 53)};
    apply_and_seed(scenario, "report-exposures",
                   fixture_report(3, (struct exposure_report){.version = 2}, sessions, 2));
    apply_and_seed(
        scenario, "resolve-exposure",
        fixture_attest(store_revision(scenario->store), (struct exposure_selector){.point = slice_str("edge-3")}));
}

/* --- The scenario ------------------------------------------------------------------------------------------------- */

/* Lifts a lock while an exposure is open, so that the store keeps it. */
static void seed_lifted_lock(struct scenario *scenario)
{
    for (struct point point; store_point_at(scenario->store, 0, &point);)
        apply_step(scenario, (struct command){
                                 .type = COMMAND_DEREGISTER_POINT,
                                 .deregister_point = {.instance = point.instance, .cause = POINT_END_LEASE_EXPIRED}});
    put_lock(scenario, "lock-point-barrier", LOCK_POINT, "edge-8", 0);
    apply_step(scenario, by_ops(COMMAND_UNLOCK, "subject:user:dev2", "found again"));
}

static void seed_governed_snapshot(struct store *store)
{
    struct buf bytes = fixture_snapshot(store, 4096);
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        CHECK(store_object_at(store, (enum object_kind)kind, 0) != NULL || kind == OBJECT_EXPOSURE_SUMMARY ||
              kind == OBJECT_EXPIRED_ROLE);
    seed_write("snapshot", "objects", SEED_NO_PREFIX, buf_slice(&bytes));
    buf_free(&bytes);
}

/* Writes a snapshot with the record of a check-only point and the summary of a removed grant. */
static void seed_summary_snapshot(void)
{
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1000});
    struct command point = fixture_register("edge-1", 1, "db/*");
    point.register_point.ends = TERMINATION_NONE;
    const struct command commands[] = {
        point,
        fixture_request(1),
        fixture_about(COMMAND_APPROVE, 1, "user:app1"),
        {.type = COMMAND_DEREGISTER_POINT, .deregister_point = {fixture_random_id(1), POINT_END_LEFT}},
        fixture_about(COMMAND_COMPLETE, 1, "user:req1")};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        fixture_must(store, commands[i], T0);
    fixture_must(store, fixture_advance(1000), T0 + 1000);
    CHECK(store_object_at(store, OBJECT_EXPOSURE_SUMMARY, 0) != NULL);
    struct buf bytes = fixture_snapshot(store, 4096);
    seed_write("snapshot", "exposure-summary", SEED_NO_PREFIX, buf_slice(&bytes));
    buf_free(&bytes);
    store_free(store);
}

void seed_events(void)
{
    seed_summary_snapshot();
    struct policy_rule rule = governed_rule("glass", "*");
    rule.break_glass = rule.automatic = true;
    rule.review_within_ms = 30000;
    governed_reviewers(&rule, "user:b*");
    struct scenario scenario = {.store = governed_store(&rule, 1), .now_ms = T0};
    rule.review_within_ms = 20000;
    policies(&scenario, &rule);
    seed_eligibilities(&scenario);
    seed_reviews(&scenario);
    apply_step(&scenario, fixture_register("edge-1", 1, "db/*"));
    seed_enforcement(&scenario);
    seed_locks(&scenario);
    seed_logins(&scenario);
    seed_accounts(&scenario);
    seed_webhook(&scenario);
    owned_point(&scenario);
    far_nodes(&scenario);
    seed_probe_report(&scenario);
    role_expiry(&scenario);
    seed_standing_access(&scenario);
    seed_uses(&scenario);
    seed_exposures(&scenario);
    seed_holds(&scenario);
    seed_tasks(&scenario);
    seed_leavers(&scenario);
    seed_changes(&scenario, &rule);
    new_epoch(&scenario);
    wrong_clocks(&scenario);
    seed_lifted_lock(&scenario);
    seed_governed_snapshot(scenario.store);
    /* Let everything expire. */
    scenario.now_ms = T0 + 400 * DAY_MS;
    apply_step(&scenario, fixture_advance(1000));
    store_free(scenario.store);
}
