#include "tests/unit/store/random_commands.h"

#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/grant/probe_report.h"
#include "proto/grant/lock.h"
#include "proto/grant/standing.h"
#include "proto/model.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/policy.h"
#include "store/exposures.h"
#include "store/policy/limits.h"
#include "tests/unit/store/random_logins.h"

static const char *const people[] = {"user:dev0", "user:dev1", "user:dev2",       "user:dev10", "user:app0",
                                     "user:app1", "user:app2", "spiffe://a/ci/x", "user:op2"};
static const char *const members[] = {"user:dev*", "user:app*", "user:op2",  "spiffe://a/*",
                                      "user:dev1", "user:ep2",  "group:dba", "group:ops"};
static const char *const resources[] = {"db/*", "db/prod/*", "db/prod/orders", "db/test/x", "web/shop", "web/*", "*"};
static const char *const names[] = {"one", "two", "three"};
static const char *const domains[] = {"corp.example", "other.example", "third.example"};
static const char *const titles[] = {"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7", "t8", "t9"};
static const char *const patterns[] = {"user:dev*", "user:dev1", "spiffe://a/*", "user:app*", "group:dba"};
static const char *const points[] = {"pod-0", "pod-1"};
static const char *const probers[] = {"spiffe://a/probe", "user:op2"};
static const char *const scopes[] = {"db/*", "web/*", "*"};

#define PICK(world, strings) slice_str((strings)[fixture_pick(&(world)->random, ARRAY_LEN(strings))])

uint32_t random_pick(struct random_commands *world, uint32_t n)
{
    return fixture_pick(&world->random, n);
}

bool random_chance(struct random_commands *world, uint32_t percent)
{
    return random_pick(world, 100) < percent;
}

/* --- commands ----------------------------------------------------------------------------------------------------- */

struct buf *random_value(struct random_commands *world)
{
    buf_free(&world->value);
    buf_init(&world->value, LIMIT_OBJECT_BYTES);
    return &world->value;
}

static struct grant_id some_grant(struct random_commands *world)
{
    return fixture_id(world->recent[random_pick(world, RANDOM_RECENT)]);
}

struct slice random_person(struct random_commands *world)
{
    return PICK(world, people);
}

struct slice random_keep(struct random_commands *world, struct slice text)
{
    uint8_t *room = world->kept[world->n_kept++];
    CHECK(world->n_kept <= ARRAY_LEN(world->kept) && text.len <= sizeof world->kept[0]);
    return slice_of(memcpy(room, text.data, text.len), text.len);
}

static struct slice random_caller(struct random_commands *world)
{
    return random_chance(world, 70) ? slice_str("user:ops") : random_person(world);
}

/* Picks a grant that waits for an approver, if there is one. */
static struct grant_id some_pending(struct random_commands *world)
{
    struct grant grant;
    uint32_t from = random_pick(world, RANDOM_RECENT);
    for (uint32_t i = 0; i < RANDOM_RECENT; i++)
        if (store_get(world->store, fixture_id(world->recent[(from + i) % RANDOM_RECENT]), &grant) &&
            grant.state == GRANT_PENDING)
            return grant.id;
    return some_grant(world);
}

static void generate_decision(struct random_commands *world, struct command *command)
{
    static const char *const approvers[] = {"user:app0", "user:app1", "user:app2"};
    command_set_grant(command, random_chance(world, 70) ? some_pending(world) : some_grant(world));
    command->principal = random_chance(world, 20) ? random_person(world) : PICK(world, approvers);
    fixture_set_comment(command, "seen");
    if (command->type == COMMAND_APPROVE && store_level(world->store) >= LEVEL_SEVENTH && random_chance(world, 25))
        command->approve.duration_ms = 1 + random_pick(world, 1u << random_pick(world, 18));
}

/* Generates an extension request, for an active grant if there is one. */
static void generate_extension(struct random_commands *world, struct command *command)
{
    struct grant old;
    uint32_t i = 0, from = random_pick(world, RANDOM_RECENT);
    while (i < RANDOM_RECENT &&
           !(store_get(world->store, fixture_id(world->recent[(from + i) % RANDOM_RECENT]), &old) &&
             old.state == GRANT_ACTIVE))
        i++;
    memset(&command->request.terms, 0, sizeof command->request.terms);
    command->principal = i < RANDOM_RECENT ? old.requester : random_person(world);
    command->request.terms.extends = i < RANDOM_RECENT ? old.id : some_grant(world);
    command->request.terms.justification = slice_str("not done yet");
    command->request.terms.duration_ms = random_pick(world, 100);
}

static void generate_request(struct random_commands *world, struct command *command)
{
    struct grant parent;
    *command = fixture_request(++world->n_grants);
    if (random_chance(world, 20)) {
        generate_extension(world, command);
        return;
    }
    struct grant *terms = &command->request.terms;
    command->principal = random_person(world);
    terms->subject = random_chance(world, 60) ? command->principal : random_person(world);
    terms->resource = PICK(world, resources);
    terms->duration_ms = 1 + random_pick(world, 400);
    terms->ticket = random_chance(world, 30) ? slice_str("T-1") : (struct slice){0};
    terms->break_glass = random_chance(world, 12);
    terms->policy = random_chance(world, 15) ? PICK(world, names) : (struct slice){0};
    terms->binding.spiffe_id = random_chance(world, 20) ? slice_str("spiffe://a/ci/x") : (struct slice){0};
    if (random_chance(world, 20) && !terms->break_glass)
        terms->not_before_ms = world->now_ms + random_pick(world, 60);
    if (random_chance(world, 20))
        terms->pending_until_ms = world->now_ms + 1 + random_pick(world, 60);
    terms->max_uses = random_chance(world, 30) ? 1 + random_pick(world, 3) : 0;
    if (random_chance(world, 4))
        terms->responsible = slice_str("user:dev1");
    if (store_object_at(world->store, OBJECT_TASK, 0) != NULL && random_chance(world, 5))
        terms->task_id = some_grant(world);
    if (random_chance(world, 25) && store_get(world->store, some_grant(world), &parent)) {
        terms->parent = parent.id;
        terms->subject = parent.subject;
        terms->resource = parent.resource;
        terms->binding.spiffe_id = parent.binding.spiffe_id;
    } else if (!terms->break_glass && random_chance(world, 15)) {
        command->principal = terms->requested_via = slice_str("user:ep");
        terms->resource = slice_str(random_chance(world, 50) ? "mcp/files/read" : "mcp/files/*");
        if (store_get(world->store, some_grant(world), &parent) && parent.token_sha256.len > 0) {
            terms->subject = random_keep(world, parent.subject);
            command->request.presented_token = random_keep(world, parent.token_sha256);
        }
    }
}

/* Sometimes turns the command into one for several members of a bundle. */
static void add_members(struct random_commands *world, struct command *command)
{
    const bool is_request = command->type == COMMAND_REQUEST;
    struct grant known = {0};
    if ((!is_request && !command_has_more_grants(command->type)) || store_level(world->store) < LEVEL_SEVENTH)
        return;
    const struct grant *terms = &command->request.terms;
    const bool is_new = is_request && grant_id_is_zero(terms->extends);
    if (is_new ? !random_chance(world, 10)
               : !store_get(world->store, is_request ? terms->extends : command_get_grant(command), &known))
        return;
    struct buf *more = random_value(world);
    struct wire_writer writer = wire_writer(more);
    for (uint32_t i = 0, n = is_new ? 1 + random_pick(world, 2) : known.bundle_size; i < n; i++) {
        struct request_item item = {.extends = bundle_member_id(known.bundle_id, i)};
        if (is_new)
            item = (struct request_item){PICK(world, resources), {slice_str("read")}, 1};
        else if (grant_id_compare(item.extends, known.id) == 0 || random_chance(world, 20))
            continue;
        if (is_request)
            request_item_put(&writer, DISK_REQUEST_ITEMS_ITEMS, &item);
        else
            CHECK(lapse_is_ok(buf_append(more, item.extends.bytes, sizeof item.extends.bytes)));
    }
    if (!is_request) {
        command_set_more_grants(command, buf_slice(more));
    } else if (more->len > 0) {
        /* The members use the numbers that follow the first. */
        const uint32_t first = (world->n_grants / LIMIT_BUNDLE_MEMBERS + 1) * LIMIT_BUNDLE_MEMBERS;
        command->request.grant = fixture_id(first);
        command->request.more = buf_slice(more);
        world->n_grants = first + LIMIT_BUNDLE_MEMBERS - 1;
    }
}

static void about_grant(struct random_commands *world, struct command *command)
{
    struct grant grant;
    command_set_grant(command, some_grant(world));
    bool own = store_get(world->store, command_get_grant(command), &grant) && random_chance(world, 60);
    command->principal = own ? grant.requester : random_caller(world);
    if (command->type == COMMAND_USE) {
        command->principal = slice_str("user:ep");
        command->use.count = 1;
    }
    if (command->type == COMMAND_USE && random_chance(world, 50)) {
        command->use.in_progress = true;
        command->use.count = random_pick(world, 2);
    }
}

static void set_roles(struct random_commands *world, struct command *command)
{
    static const char *const usual[] = {"user:dev*", "user:app*", "spiffe://a/*"};
    static const uint32_t roles[] = {ROLE_REQUESTER, ROLE_REQUESTER | ROLE_APPROVER, ROLE_APPROVER, ROLE_OPERATOR, 0};
    command->principal = random_caller(world);
    command->set_roles.member = random_chance(world, 70) ? PICK(world, members) : random_person(world);
    command->set_roles.roles = roles[random_pick(world, ARRAY_LEN(roles))];
    if (random_chance(world, 50)) {
        command->principal = slice_str("user:ops");
        command->set_roles.member = PICK(world, usual);
        command->set_roles.roles = ROLE_REQUESTER | ROLE_APPROVER;
    }
    if (random_chance(world, 20)) {
        command->set_roles.member = PICK(world, probers);
        command->set_roles.roles = ROLE_REQUESTER | ROLE_PROBER;
    }
}

static void bulk_revoke(struct random_commands *world, struct command *command)
{
    command->principal = slice_str("user:ops");
    command->bulk_revoke.reason = slice_str("sweep");
    switch (random_pick(world, 4)) {
    case 0:
        command->bulk_revoke.filter.person = random_person(world);
        break;
    case 1:
        command->bulk_revoke.filter.approver = random_person(world);
        break;
    case 2:
        command->bulk_revoke.filter.policy = PICK(world, names);
        break;
    default:
        command->bulk_revoke.filter.subject = random_person(world);
    }
}

/* Picks one of the most recent instances. */
static uint32_t some_instance(struct random_commands *world)
{
    uint32_t back = random_pick(world, 6);
    return world->n_instances > back ? world->n_instances - back : 1;
}

static uint64_t recent_revision(struct random_commands *world)
{
    const uint64_t revision = store_revision(world->store);
    return revision > 40 ? revision - random_pick(world, 40) : 1;
}

static void report_exposures(struct random_commands *world, struct command *command)
{
    struct unverified_session sessions[3];
    const uint32_t n = random_pick(world, ARRAY_LEN(sessions) + 1);
    for (uint32_t i = 0; i < n; i++) {
        const uint64_t grant = world->recent[random_pick(world, RANDOM_RECENT)];
        sessions[i] = fixture_unverified(1 + random_pick(world, 6), grant);
        sessions[i].subject = random_chance(world, 80) ? random_person(world) : (struct slice){0};
        sessions[i].resource = PICK(world, resources);
        sessions[i].abandoned = random_chance(world, 10);
        sessions[i].cause = (enum exposure_cause)(grant % (EXPOSURE_CAUSE_PRESENTER_HANDOVER + 1));
    }
    struct exposure_report report = {.version = recent_revision(world)};
    report.revision = recent_revision(world);
    report.scan_revision = random_chance(world, 50) ? report.revision : 0;
    report.truncated = random_chance(world, 10);
    report.presenters = slice_str(report.version % 3 == 0 ? "user:dev1 spiffe://a/ingress" : "");
    report.presenters_truncated = report.version % 7 == 0;
    const uint32_t instance = some_instance(world);
    struct point point;
    if (store_level(world->store) >= LEVEL_SEVENTH && random_chance(world, 30) &&
        store_point_get(world->store, fixture_random_id(instance), &point)) {
        report.observation = fixture_random_id(1 + random_pick(world, 2));
        report.observed = random_chance(world, 60) ? point.scope : (struct slice){0};
        report.observes = report.observed.len > 0 && random_chance(world, 50);
        report.observed_subjects = random_person(world);
        report.lists_observed_subjects = random_chance(world, 70);
    }
    *command = fixture_report(instance, report, sessions, n);
}

static void attest_exposure(struct random_commands *world, struct command *command)
{
    struct exposure exposure = {.id = 1};
    struct exposure_selector selector = {.grant = {{0}}};
    const struct object *object =
        store_object_at(world->store, OBJECT_EXPOSURE, random_pick(world, 1 + store_exposures_open(world->store)));
    CHECK(object == NULL || exposure_read(object->value, &exposure));
    if (random_chance(world, 25))
        selector.subject = random_person(world);
    else if (random_chance(world, 25))
        selector.resource = PICK(world, resources);
    else if (random_chance(world, 25))
        selector.grant = some_grant(world);
    *command = fixture_attest(exposure.id, selector);
}

static void about_point(struct random_commands *world, struct command *command)
{
    uint32_t instance = some_instance(world);
    command->principal = slice_str("user:ep");
    if (command->type == COMMAND_REGISTER_POINT) {
        uint32_t id = random_pick(world, ARRAY_LEN(points));
        *command = fixture_register(points[id], ++world->n_instances, scopes[random_pick(world, ARRAY_LEN(scopes))]);
        command->register_point.address = slice_str(random_chance(world, 50) ? "postgresql://db-1:5432" : "");
        command->register_point.feature_level = random_chance(world, 70) ? level_newest() : 0;
        command->register_point.ends = (enum termination_mode)random_pick(world, TERMINATION_CANCEL_ONLY + 1);
        command->register_point.synchronizing = world->n_instances % 3 == 0;
        command->register_point.confined = world->n_instances % 6 == 0;
        command->register_point.supervised_units = world->n_instances % 5;
        command->register_point.lists_presenters = world->n_instances % 2 == 0;
        command->register_point.boot_id = fixture_random_id(world->n_instances % 3);
        command->register_point.process = fixture_random_id(random_pick(world, 3));
        command->register_point.max_work_ms = random_chance(world, 30) ? LIMIT_MAX_WORK_MS_MIN : 0;
        command->register_point.max_stale_ms =
            command->register_point.ends == TERMINATION_WHILE_RUNNING ? command->register_point.max_work_ms : 0;
        if (location_append(random_value(world), command->register_point.scope, PICK(world, names)))
            command->register_point.locations = buf_slice(&world->value);
    } else if (command->type == COMMAND_DEREGISTER_POINT) {
        command->principal = (struct slice){0};
        command->deregister_point.instance = fixture_random_id(instance);
        command->deregister_point.cause = 1 + random_pick(world, POINT_END_LEFT_OPEN);
        command->deregister_point.confirmed_revision = recent_revision(world);
    } else {
        const uint32_t session = 1 + random_pick(world, 6);
        const struct grant_id grant = some_grant(world);
        if (command->type == COMMAND_TERMINATE_SESSION) {
            command->principal = slice_str("user:ops");
            command->terminate_session =
                (struct command_terminate_session){fixture_random_id(session), slice_str("shell")};
            return;
        }
        *command = fixture_session(command->type, session, instance, 0, "shell");
        command_set_grant(command, grant);
        if (command->type == COMMAND_REPORT_SESSION_END && instance % 4 == 0)
            command->report_session_end.tool_call_outcome = TOOL_CALL_CANCEL_REQUESTED;
    }
}

/* Generates RECORD_USE. One in four comes from a node. */
static void record_use(struct random_commands *world, struct command *command)
{
    const struct use_batch batch = {.sequence = 1 + (uint64_t)(world->now_ms - T0) / 500,
                                    .through_ms = world->now_ms + random_pick(world, 100) - 50,
                                    .last = random_chance(world, 5)};
    struct grant_use use = {.count = 1 + random_pick(world, 1000),
                            .first_ms = world->now_ms - random_pick(world, 5000),
                            .last_ms = world->now_ms + random_pick(world, 100)};
    const uint32_t instance = some_instance(world), grant = world->recent[random_pick(world, RANDOM_RECENT)];
    const bool is_node = random_chance(world, 25);
    /* Only a node may mark its counting, and only the last mark may lack a count. */
    if (store_level(world->store) >= LEVEL_SEVENTH && use.count <= (is_node ? 700 : 20)) {
        use.counting = use.count % 3 == 0 ? USE_COUNTING_STARTED : USE_COUNTING_FINISHED;
        use.count = use.count % 4 == 0 ? use.count : 0;
    }
    *command = fixture_record_use(instance, batch, grant, use);
    if (is_node)
        *command = (struct command){.type = COMMAND_RECORD_USE,
                                    .record_use = {.node = slice_str("node 1"), .batch = command->record_use.batch}};
}

/* Generates RECORD_REPORTS with up to three session reports, and sometimes a point's usage record. */
static void record_reports(struct random_commands *world, struct command *command)
{
    struct command reports[4];
    uint32_t n = 0;
    for (const uint32_t n_sessions = 1 + random_pick(world, 3); n < n_sessions; n++) {
        reports[n] = (struct command){.type = random_chance(world, 50) ? COMMAND_REPORT_SESSION_START
                                                                       : COMMAND_REPORT_SESSION_END};
        about_point(world, &reports[n]);
    }
    record_use(world, &reports[n]);
    n += reports[n].principal.len > 0 && random_chance(world, 50);
    for (uint32_t i = 0; i < n; i++)
        reports[i].domains_revision = store_local_domains(world->store)->revision;
    *command = fixture_reports(reports, n);
}

static void give_receipt(struct random_commands *world, struct command *command)
{
    uint64_t barrier = recent_revision(world);
    uint32_t instance = some_instance(world);
    *command =
        fixture_receipt(barrier, instance, (enum receipt_level)(1 + random_pick(world, RECEIPT_FAILED)), world->now_ms);
}

/* --- governance --------------------------------------------------------------------------------------------------- */

static struct policy_patterns everybody, approvers, all, databases, owners; /* Each of these lists has one pattern. */

static struct policy_patterns single_pattern(struct slice *item, const char *text)
{
    *item = slice_str(text);
    return (struct policy_patterns){item, 1};
}

static void make_patterns(void)
{
    static struct slice items[5];
    everybody = single_pattern(&items[0], "*");
    approvers = single_pattern(&items[1], "user:app*");
    all = single_pattern(&items[2], "*");
    databases = single_pattern(&items[3], "db/*");
    owners = single_pattern(&items[4], "user:dev1");
}

static void make_rule(struct random_commands *world, struct policy_rule *rule)
{
    rule->requesters = rule->subjects = everybody;
    rule->break_glass = random_chance(world, 30);
    rule->automatic = random_chance(world, 40);
    rule->eligibility = random_chance(world, 20);
    rule->self_approval = random_chance(world, 20);
    rule->delegation_depth = random_pick(world, 3);
    rule->token = (enum token_rule)random_pick(world, 3);
    rule->decide_within_ms = 20 + random_pick(world, 100);
    if (random_chance(world, 30))
        rule->responsible = owners;
    if (rule->break_glass)
        rule->review_within_ms = 10 + random_pick(world, 50);
    if (!rule->automatic && random_chance(world, 60)) {
        rule->steps[rule->n_steps++] = (struct policy_step){1 + random_pick(world, 2), approvers};
        if (random_chance(world, 50))
            rule->steps[rule->n_steps++] = (struct policy_step){.count = 1};
    }
    if (random_chance(world, 20))
        rule->limits = (struct policy_limits){.concurrent = 1 + random_pick(world, 6), .hold = false};
    else if (random_chance(world, 20))
        rule->limits = (struct policy_limits){.requests = 1 + random_pick(world, 6), .window_ms = 50, .hold = true};
    rule->fallback = random_chance(world, 10);
    rule->no_wildcards = random_chance(world, 10);
    rule->purpose = random_chance(world, 50) ? PICK(world, names) : (struct slice){0};
    if (random_chance(world, 40))
        rule->budget = (struct task_budget){1 + random_pick(world, 300), random_pick(world, 5), random_pick(world, 3),
                                            random_pick(world, 8), 1 + random_pick(world, 40)};
    else
        rule->in_task = random_chance(world, 5);
}

static void apply_policy(struct random_commands *world, struct command *command)
{
    struct policy_rule rules[2];
    static char rule_names[2][8] = {"r0", "r1"};
    uint32_t n = 1 + random_pick(world, 2);
    for (uint32_t i = 0; i < n; i++) {
        rules[i] = (struct policy_rule){.name = slice_str(rule_names[i]), .resources = i == 0 ? databases : all};
        make_rule(world, &rules[i]);
    }
    struct policy policy = {.name = PICK(world, names),
                            .rules = rules,
                            .n_rules = n,
                            .priority = random_pick(world, 3),
                            .revoke_disallowed = random_chance(world, 40)};
    lapse_result result = policy_encode(&policy, random_value(world));
    CHECK(lapse_is_ok(result));
    command->principal = slice_str("user:ops");
    command->apply_policy.policy = buf_slice(&world->value);
}

int64_t random_time(struct random_commands *world)
{
    return (world->now_ms / 32 + 1 + random_pick(world, 4)) * 32;
}

static void generate_lock(struct random_commands *world, struct command *command)
{
    struct lock lock = {.kind = (enum lock_kind)(1 + random_pick(world, 3)), .reason = slice_str("suspect")};
    lock.target = lock.kind == LOCK_SUBJECT    ? random_person(world)
                  : lock.kind == LOCK_RESOURCE ? PICK(world, resources)
                                               : PICK(world, points);
    if (random_chance(world, 80))
        lock.until_ms = random_time(world);
    lapse_result result = lock_encode(&lock, random_value(world));
    CHECK(lapse_is_ok(result));
    command->principal = random_caller(world);
    command->lock.lock = buf_slice(&world->value);
}

/* Generates UNLOCK. Most locks must be lifted soon, or they would block all other commands. */
static void generate_unlock(struct random_commands *world, struct command *command)
{
    static char name[LOCK_NAME_SIZE];
    command->principal = slice_str("user:ops");
    command->unlock.reason = slice_str("over");
    if (random_chance(world, 30))
        command->unlock.revision = random_pick(world, (uint32_t)store_revision(world->store) + 2);
    if (random_chance(world, 70))
        command->unlock.name = lock_name(LOCK_SUBJECT, random_person(world), name);
    else if (random_chance(world, 60))
        command->unlock.name = lock_name(LOCK_RESOURCE, PICK(world, resources), name);
    else
        command->unlock.name = lock_name(LOCK_POINT, PICK(world, points), name);
}

static void put_eligibility(struct random_commands *world, struct command *command)
{
    struct eligibility eligibility = {.name = PICK(world, titles), .member = PICK(world, patterns), .n_resources = 1};
    eligibility.resources[0] = PICK(world, resources);
    eligibility.reason = slice_str("on call");
    eligibility.expires_ms = random_time(world);
    lapse_result result = eligibility_encode(&eligibility, random_value(world));
    CHECK(lapse_is_ok(result));
    command->principal = random_caller(world);
    command->put_eligibility.eligibility = buf_slice(&world->value);
}

static void start_campaign(struct random_commands *world, struct command *command)
{
    struct campaign campaign = {.name = PICK(world, titles), .due_ms = random_time(world)};
    campaign.reason = slice_str("quarter");
    if (random_chance(world, 50))
        campaign.members[campaign.n_members++] = PICK(world, patterns);
    else
        campaign.resources[campaign.n_resources++] = PICK(world, resources);
    lapse_result result = campaign_encode(&campaign, random_value(world));
    CHECK(lapse_is_ok(result));
    command->principal = random_caller(world);
    command->start_campaign.campaign = buf_slice(&world->value);
}

static void set_token(struct random_commands *world, struct command *command)
{
    struct buf *hash = random_value(world);
    uint8_t bytes[32] = {(uint8_t)(1 + random_pick(world, 40))};
    lapse_result result = buf_append(hash, bytes, sizeof bytes);
    CHECK(lapse_is_ok(result));
    about_grant(world, command);
    command->set_token.token_sha256 = buf_slice(hash);
}

static void generate_named(struct random_commands *world, struct command *command)
{
    command->principal = random_caller(world);
    command_set_name(command, command->type == COMMAND_REMOVE_POLICY ? PICK(world, names) : PICK(world, titles));
    command_set_reason(command, slice_str("why"));
    if (command->type == COMMAND_CERTIFY_ELIGIBILITY)
        command->certify_eligibility.expires_ms = random_time(world);
}

static void generate_governance(struct random_commands *world, struct command *command)
{
    switch (command->type) {
    case COMMAND_APPLY_POLICY:
        apply_policy(world, command);
        break;
    case COMMAND_LOCK:
        generate_lock(world, command);
        break;
    case COMMAND_UNLOCK:
        generate_unlock(world, command);
        break;
    case COMMAND_OFFBOARD:
        command->principal = slice_str("user:ops");
        command->offboard.subject = random_person(world);
        command->offboard.reason = slice_str("left");
        break;
    case COMMAND_PUT_ELIGIBILITY:
        put_eligibility(world, command);
        break;
    case COMMAND_START_CAMPAIGN:
        start_campaign(world, command);
        break;
    case COMMAND_CLOSE_REVIEW:
        generate_decision(world, command);
        command->close_review.verdict = 1 + random_pick(world, 2);
        break;
    case COMMAND_SET_TOKEN:
        set_token(world, command);
        break;
    case COMMAND_SET_WEBHOOK_CURSOR:
        command->set_webhook_cursor.name = PICK(world, names);
        command->set_webhook_cursor.revision = random_pick(world, (uint32_t)store_revision(world->store) + 1);
        break;
    case COMMAND_SET_FEATURE_LEVEL:
        command->principal = slice_str("user:ops");
        command->set_feature_level.feature_level = level_newest();
        command->set_feature_level.points_to_fence = slice_str(random_chance(world, 50) ? "pod-1" : "");
        break;
    case COMMAND_SET_LOCAL_DOMAIN:
        command->principal = slice_str("user:ops");
        command->set_local_domain.domain = PICK(world, domains);
        command->set_local_domain.add = random_pick(world, 2);
        break;
    case COMMAND_BEGIN_EPOCH:
        command->begin_epoch.epoch = epoch_after(store_epoch(world->store), 0, random_pick(world, 1000));
        command->begin_epoch.keep_grants = random_pick(world, 2);
        command->begin_epoch.reason = slice_str("restored");
        break;
    case COMMAND_OPEN_CLUSTER:
        command->principal = slice_str("user:ops");
        command->open_cluster.epoch = store_epoch(world->store);
        break;
    case COMMAND_MARK_TIME_UNVERIFIED:
        break;
    case COMMAND_SET_TIME:
        command->principal = slice_str("user:ops");
        command->set_time.time_ms = world->now_ms - random_pick(world, 5000);
        command->set_time.grants = random_pick(world, 3);
        break;
    default:
        generate_named(world, command);
    }
}

/* Generates a probe result, usually from a principal with the required role (see set_roles). */
static void generate_probe_report(struct random_commands *world, struct command *command)
{
    const struct probe_report report = {.target = PICK(world, names),
                                        .kind = slice_str("http"),
                                        .resource = slice_str("web/shop"),
                                        .rounds = 1 + random_pick(world, 60),
                                        .violations = random_pick(world, 2)};
    struct wire_writer writer = wire_writer(random_value(world));
    probe_report_write(&writer, &report);
    command->principal = random_chance(world, 80) ? PICK(world, probers) : random_person(world);
    command->report_probe_result.result = buf_slice(&world->value);
}

static void set_catalog(struct random_commands *world, struct command *command)
{
    struct catalog catalog = {.entries = {{.resource = slice_str("db/prod/orders"), .n_actions = 1}}, .n_entries = 1};
    catalog.point = PICK(world, points);
    catalog.entries[0].actions[0] = PICK(world, titles);
    struct wire_writer writer = wire_writer(random_value(world));
    catalog_write(&writer, &catalog);
    command->principal = random_chance(world, 80) ? slice_str("user:ep") : random_person(world);
    command->set_catalog.catalog = buf_slice(&world->value);
}

/* Uses few distinct findings, so that they appear, change and disappear. */
static void report_standing(struct random_commands *world, struct command *command)
{
    struct buf changes;
    buf_init(&changes, LIMIT_STANDING_REPORT_BYTES);
    struct wire_writer writer = wire_writer(&changes);
    for (uint32_t n = random_pick(world, 4); n > 0; n--) {
        struct standing_finding finding = {.kind = slice_str("login"), .detail = slice_str("may log in")};
        finding.account = PICK(world, titles);
        finding.expected = random_chance(world, 20);
        finding.gone = random_chance(world, 40);
        standing_finding_put(&writer, FIELD_STANDING_SCAN_CHANGES, &finding);
    }
    struct standing_scan scan = {.program = slice_str("proxy"),
                                 .database = slice_str("orders"),
                                 .interval_ms = 1000,
                                 .changes = buf_slice(&changes)};
    scan.resource = slice_str(random_chance(world, 80) ? "db/prod/orders" : "web/shop");
    scan.problem = slice_str(random_chance(world, 20) ? "the server is down" : "");
    writer = wire_writer(random_value(world));
    standing_scan_write(&writer, &scan);
    buf_free(&changes);
    command->principal = random_chance(world, 80) ? slice_str("user:ep") : random_person(world);
    command->report_standing_access.scan = buf_slice(&world->value);
}

/* Generates low limits on automatic revocations, so that revocations need an operator's confirmation despite the small
 * number of users. */
static void generate_lifecycle(struct random_commands *world, struct command *command)
{
    const struct object *hold = store_object_at(world->store, OBJECT_HOLD, 0);
    command->principal = random_caller(world);
    if (command->type != COMMAND_SET_LIFECYCLE) {
        command_set_name(command, hold == NULL ? slice_str("roles") : random_keep(world, hold->name));
        return;
    }
    struct wire_writer writer = wire_writer(random_value(world));
    lifecycle_settings_write(&writer, &(struct lifecycle_settings){.movers_max = 1 + random_pick(world, 2),
                                                                   .leavers_max = random_pick(world, 3)});
    command->set_lifecycle.settings = buf_slice(&world->value);
}

/* Most expiries are short, so that they are reached during the run. */
static void set_role_expiry(struct random_commands *world, struct command *command)
{
    command->principal = random_caller(world);
    command->set_role_expiry.member = PICK(world, members);
    command->set_role_expiry.roles = random_chance(world, 30) ? 0 : 1 + random_pick(world, ROLE_ENFORCER - 1);
    command->set_role_expiry.owner = random_chance(world, 50) ? random_person(world) : (struct slice){0};
    command->set_role_expiry.expires_ms =
        random_chance(world, 70) ? random_time(world) : -LIMIT_ROLE_EXPIRY_BRIEF_MS * random_pick(world, 2);
}

static void fill_command(struct random_commands *world, struct command *command);

/* Generates a change set with at most one command of each of these types. */
static void apply_changes(struct random_commands *world, struct command *command)
{
    static const enum command_type types[] = {COMMAND_SET_LOCAL_DOMAIN,   COMMAND_PUT_ISSUER,   COMMAND_APPLY_POLICY,
                                              COMMAND_PUT_ELIGIBILITY,    COMMAND_SET_ROLES,    COMMAND_SET_ROLE_EXPIRY,
                                              COMMAND_REMOVE_ELIGIBILITY, COMMAND_REMOVE_POLICY};
    struct command singles[ARRAY_LEN(types)];
    struct arena values = {0};
    uint32_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (!random_chance(world, 25) && (n > 0 || i + 1 < ARRAY_LEN(types)))
            continue;
        singles[n] = (struct command){.type = types[i]};
        fill_command(world, &singles[n]);
        if (command_get_object(&singles[n]).len > 0)
            command_set_object(&singles[n], arena_copy(&values, command_get_object(&singles[n])));
        n++;
    }
    *command = fixture_changes(world->store, singles, n);
    command->apply_changes.dry_run = random_chance(world, 10);
    arena_free(&values);
}

static void record_members(struct random_commands *world, struct command *command)
{
    /* Node 1 alone, with a spare, with that node as a voter, and with that voter at another address. */
    static const char *const lists[] = {"\n\7\10\1\22\1a\30\1", "\n\7\10\1\22\1a\30\1\n\5\10\2\22\1b",
                                        "\n\7\10\1\22\1a\30\1\n\7\10\2\22\1b\30\1",
                                        "\n\7\10\1\22\1a\30\1\n\7\10\2\22\1c\30\1"};
    command->record_members.members = slice_str(lists[random_pick(world, ARRAY_LEN(lists))]);
    command->record_members.actor = slice_str(random_chance(world, 50) ? "user:ops" : "");
}

static void fill_command(struct random_commands *world, struct command *command)
{
    switch (command->type) {
    case COMMAND_REQUEST:
        generate_request(world, command);
        break;
    case COMMAND_APPROVE:
    case COMMAND_DENY:
        generate_decision(world, command);
        break;
    case COMMAND_SET_ROLES:
        set_roles(world, command);
        break;
    case COMMAND_BULK_REVOKE:
        bulk_revoke(world, command);
        break;
    case COMMAND_REGISTER_POINT:
    case COMMAND_DEREGISTER_POINT:
    case COMMAND_REPORT_SESSION_START:
    case COMMAND_REPORT_SESSION_END:
    case COMMAND_TERMINATE_SESSION:
        about_point(world, command);
        break;
    case COMMAND_RECORD_RECEIPTS:
        give_receipt(world, command);
        break;
    case COMMAND_ADVANCE:
        *command = fixture_advance(1 + random_pick(world, random_chance(world, 50) ? 2 : 40));
        command->advance.only_urgent = random_chance(world, 20);
        break;
    case COMMAND_SET_LIFECYCLE:
    case COMMAND_CONFIRM_HOLD:
    case COMMAND_DISMISS_HOLD:
        generate_lifecycle(world, command);
        break;
    case COMMAND_PREFER_LEADER:
        command->principal = random_caller(world);
        command->prefer_leader.preference =
            slice_of("\n\2\10\2\n\2\10\1", 4 * random_pick(world, 3)); /* No node, node 2, or nodes 2 and 1. */
        break;
    case COMMAND_RECORD_MEMBERS:
        record_members(world, command);
        break;
    case COMMAND_ACTIVATE_POINT:
        *command = fixture_activate_point(some_instance(world));
        break;
    case COMMAND_REPORT_EXPOSURES:
        report_exposures(world, command);
        break;
    case COMMAND_RESOLVE_EXPOSURE:
        attest_exposure(world, command);
        break;
    case COMMAND_RECORD_SETTLED_REVISION:
        command->record_settled_revision.revision = store_revision(world->store) - random_pick(world, 2);
        break;
    case COMMAND_VERIFY_REVOCATIONS:
        command->principal = random_caller(world);
        if (random_chance(world, 50))
            command->verify_revocations.requester = random_person(world);
        break;
    case COMMAND_RECORD_CLOCK_OFFSET:
        command->record_clock_offset.ahead_ms = random_pick(world, 5000);
        break;
    case COMMAND_ALLOW_DISTANT_NODES:
        break;
    case COMMAND_SET_CATALOG:
        set_catalog(world, command);
        break;
    case COMMAND_REPORT_STANDING_ACCESS:
        report_standing(world, command);
        break;
    case COMMAND_RECORD_USE:
        record_use(world, command);
        break;
    case COMMAND_RECORD_REPORTS:
        record_reports(world, command);
        break;
    case COMMAND_SET_ROLE_EXPIRY:
        set_role_expiry(world, command);
        break;
    case COMMAND_APPLY_CHANGES:
        apply_changes(world, command);
        break;
    case COMMAND_REPORT_PROBE_RESULT:
        generate_probe_report(world, command);
        break;
    default:
        if (command->type >= COMMAND_LOG_IN)
            random_login_fill(world, command);
        else if (command->type >= COMMAND_APPLY_POLICY)
            generate_governance(world, command);
        else
            about_grant(world, command);
    }
}

/* Picks a command type. Each type's share is given in parts per thousand. */
static enum command_type some_type(struct random_commands *world)
{
    static const struct {
        enum command_type type;
        uint32_t share;
    } shares[] = {
        {COMMAND_REQUEST, 300},
        {COMMAND_APPROVE, 210},
        {COMMAND_DENY, 10},
        {COMMAND_CANCEL, 10},
        {COMMAND_USE, 20},
        {COMMAND_COMPLETE, 10},
        {COMMAND_REVOKE, 15},
        {COMMAND_ADVANCE, 150},
        {COMMAND_SET_ROLES, 20},
        {COMMAND_REGISTER_POINT, 10},
        {COMMAND_ACTIVATE_POINT, 15},
        {COMMAND_RECORD_RECEIPTS, 40},
        {COMMAND_RECORD_SETTLED_REVISION, 10},
        {COMMAND_VERIFY_REVOCATIONS, 10},
        {COMMAND_DEREGISTER_POINT, 10},
        {COMMAND_REPORT_EXPOSURES, 30},
        {COMMAND_RESOLVE_EXPOSURE, 15},
        {COMMAND_REPORT_SESSION_START, 30},
        {COMMAND_REPORT_SESSION_END, 40},
        {COMMAND_TERMINATE_SESSION, 10},
        {COMMAND_BULK_REVOKE, 8},
        {COMMAND_APPLY_POLICY, 12},
        {COMMAND_REMOVE_POLICY, 2},
        {COMMAND_LOCK, 8},
        {COMMAND_UNLOCK, 80},
        {COMMAND_OFFBOARD, 3},
        {COMMAND_PUT_ELIGIBILITY, 60},
        {COMMAND_REMOVE_ELIGIBILITY, 4},
        {COMMAND_CERTIFY_ELIGIBILITY, 10},
        {COMMAND_START_CAMPAIGN, 6},
        {COMMAND_CLOSE_CAMPAIGN, 6},
        {COMMAND_CLOSE_REVIEW, 40},
        {COMMAND_SET_TOKEN, 30},
        {COMMAND_SET_WEBHOOK_CURSOR, 5},
        {COMMAND_SET_LOCAL_DOMAIN, 5},
        {COMMAND_BEGIN_EPOCH, 1},
        {COMMAND_OPEN_CLUSTER, 100},
        {COMMAND_SET_FEATURE_LEVEL, 1},
        {COMMAND_SET_LIFECYCLE, 8},
        {COMMAND_CONFIRM_HOLD, 8},
        {COMMAND_DISMISS_HOLD, 8},
        {COMMAND_MARK_TIME_UNVERIFIED, 1},
        {COMMAND_ALLOW_DISTANT_NODES, 1},
        {COMMAND_RECORD_CLOCK_OFFSET, 1},
        {COMMAND_PREFER_LEADER, 4},
        {COMMAND_RECORD_MEMBERS, 4},
        {COMMAND_RECORD_USE, 20},
        {COMMAND_RECORD_REPORTS, 15},
        {COMMAND_REPORT_PROBE_RESULT, 20},
        {COMMAND_REPORT_STANDING_ACCESS, 20},
        {COMMAND_SET_CATALOG, 15},
        {COMMAND_SET_ROLE_EXPIRY, 10},
        {COMMAND_APPLY_CHANGES, 20},
        {COMMAND_SET_TIME, 20},
        {COMMAND_PUT_SCIM_CLIENT, 10},
        {COMMAND_REMOVE_SCIM_CLIENT, 1},
        {COMMAND_PUT_SCIM_RESOURCE, 30},
        {COMMAND_DELETE_SCIM_RESOURCE, 4},
        {COMMAND_UPDATE_SCIM_MEMBERS, 10},
        {COMMAND_ENABLE_ACCOUNT, 30},
        {COMMAND_LOG_IN, 60},
        {COMMAND_RENEW_LOGIN, 30},
        {COMMAND_LOG_OUT, 15},
        {COMMAND_PUT_ISSUER, 10},
        {COMMAND_REMOVE_ISSUER, 1},
        {COMMAND_RELEASE_NAME, 10},
        {COMMAND_REGISTER_CERTIFICATE, 10},
        {COMMAND_ADD_ACCOUNT, 20},
        {COMMAND_REMOVE_ACCOUNT, 5},
    };
    uint32_t in_all = 0, i = 0;
    for (size_t k = 0; k < ARRAY_LEN(shares); k++)
        in_all += shares[k].share;
    uint32_t dice = random_pick(world, in_all);
    while (dice >= shares[i].share)
        dice -= shares[i++].share;
    return shares[i].type;
}

static bool takes_a_key(enum command_type type)
{
    return type != COMMAND_ADVANCE && type != COMMAND_RECORD_RECEIPTS && type != COMMAND_DEREGISTER_POINT &&
           type != COMMAND_SET_WEBHOOK_CURSOR && type != COMMAND_REPORT_SESSION_START &&
           type != COMMAND_REPORT_SESSION_END && type != COMMAND_REGISTER_POINT && type != COMMAND_BEGIN_EPOCH &&
           type != COMMAND_MARK_TIME_UNVERIFIED && type != COMMAND_ALLOW_DISTANT_NODES &&
           type != COMMAND_REPORT_EXPOSURES && type != COMMAND_RECORD_CLOCK_OFFSET && type != COMMAND_RECORD_REPORTS &&
           type != COMMAND_RECORD_SETTLED_REVISION && type != COMMAND_RECORD_MEMBERS;
}

/* --- public functions --------------------------------------------------------------------------------------------- */

void random_commands_init(struct random_commands *world, uint64_t seed)
{
    *world = (struct random_commands){.random = {seed}, .now_ms = T0};
    make_patterns();
}

void random_commands_free(struct random_commands *world)
{
    buf_free(&world->value);
}

struct command random_command(struct random_commands *world)
{
    struct command command = {.type = some_type(world)};
    world->n_kept = 0;
    fill_command(world, &command);
    add_members(world, &command);
    random_login_show(world, &command);
    if (takes_a_key(command.type) && random_chance(world, 20))
        command.key = fixture_key(random_pick(world, 500));
    return command;
}

struct command random_policy(struct random_commands *world)
{
    struct command command = {.type = COMMAND_APPLY_POLICY};
    apply_policy(world, &command);
    return command;
}

void random_command_done(struct random_commands *world, const struct command *command)
{
    if (command->type == COMMAND_REQUEST)
        world->recent[world->n_recent++ % RANDOM_RECENT] =
            world->n_grants - (command->request.more.len > 0 ? LIMIT_BUNDLE_MEMBERS - 1 : 0);
}
