#include "tests/sim/workload/workload_governance.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/lock.h"
#include "proto/grant/standing.h"
#include "proto/model.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/policy.h"
#include "proto/policy/review.h"
#include "tests/sim/node.h"
#include "tests/sim/workload/workload_enforcement.h"
#include "tests/sim/workload/workload_logins.h"

#define POLICIES 4u
#define ELIGIBILITIES 6u
#define CAMPAIGNS 2u
#define PATTERNS_MAX 64u
#define DRAWN_RULES 3u

#define PICK(sim, table) (table)[sim_below(sim, ARRAY_LEN(table))]

bool governance_is_heavy(const struct sim *sim)
{
    return sim->profile->governance_ppm >= 100000;
}

/* --- Choosing an operation ---------------------------------------------------------------------------------------- */

static enum command_type draw_kind(struct sim *sim)
{
    static const struct {
        enum command_type type;
        uint32_t weight;
    } kinds[] = {{COMMAND_LOCK, 12},
                 {COMMAND_UNLOCK, 20},
                 {COMMAND_OFFBOARD, 2},
                 {COMMAND_VERIFY_REVOCATIONS, 4},
                 {COMMAND_APPLY_POLICY, 16},
                 {COMMAND_REMOVE_POLICY, 4},
                 {COMMAND_PUT_ELIGIBILITY, 12},
                 {COMMAND_CERTIFY_ELIGIBILITY, 6},
                 {COMMAND_REMOVE_ELIGIBILITY, 2},
                 {COMMAND_START_CAMPAIGN, 4},
                 {COMMAND_CLOSE_CAMPAIGN, 1},
                 {COMMAND_CLOSE_REVIEW, 25},
                 {COMMAND_SET_TOKEN, 12},
                 {COMMAND_SET_ROLES, 4},
                 {COMMAND_SET_ROLE_EXPIRY, 3},
                 {COMMAND_SET_LOCAL_DOMAIN, 1},
                 {COMMAND_REPORT_STANDING_ACCESS, 4},
                 {COMMAND_SET_LIFECYCLE, 4},
                 {COMMAND_CONFIRM_HOLD, 8},
                 {COMMAND_DISMISS_HOLD, 2},
                 {COMMAND_SET_CATALOG, 2},
                 {COMMAND_APPLY_CHANGES, 8},
                 {COMMAND_PREFER_LEADER, 2}};
    uint32_t total = 0;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        total += kinds[i].weight;
    }
    uint64_t roll = sim_below(sim, total);
    size_t i = 0;
    while (roll >= kinds[i].weight) {
        roll -= kinds[i].weight;
        i++;
    }
    return kinds[i].type;
}

static void act_as(struct workload_op *op, const char *prefix, uint64_t number)
{
    snprintf(op->principal, sizeof(op->principal), "%s%" PRIu64, prefix, number);
    op->command.principal = slice_str(op->principal);
}

static void act_as_operator(struct workload_op *op)
{
    snprintf(op->principal, sizeof(op->principal), "user:operator");
    op->command.principal = slice_str(op->principal);
}

static struct slice name_object(struct workload_op *op, const char *prefix, uint64_t number)
{
    snprintf(op->name, sizeof(op->name), "%s%" PRIu64, prefix, number);
    return slice_str(op->name);
}

/* Picks a subject, requester or approver under one of its names, but never the operator or an enforcement point's
 * principal. */
static struct slice draw_person(struct sim *sim, struct workload_op *op)
{
    static const char *const forms[] = {"user:sub", "user:sub", "user:sub",
                                        "user:req", "user:app", "spiffe://sim.test/user/sub"};
    const uint64_t number = sim_below(sim, 4);
    snprintf(op->member, sizeof(op->member), "%s%" PRIu64, PICK(sim, forms), number);
    return slice_str(op->member);
}

static void draw_roles(struct sim *sim, struct workload_op *op)
{
    static const char *const members[] = {"user:req0", "user:sub0", "spiffe://sim.test/user/req0",
                                          "spiffe://sim.test/user/app0", "spiffe://sim.test/user/sub1"};
    snprintf(op->member, sizeof(op->member), "%s", PICK(sim, members));
    op->command.set_roles.member = slice_str(op->member);
    op->command.set_roles.roles = sim_chance(sim, 700000) ? ROLE_REQUESTER | ROLE_APPROVER : 0;
}

/* Returns a random kind of lock, and writes its target to op->member. */
static enum lock_kind draw_lock(struct sim *sim, struct workload_op *op)
{
    static const char *const resources[] = {"db/r0", "db/r1", "db/r2", "db/r4/*", "db/r4/x", "db/*", "db/r5/*"};
    uint64_t roll = sim_below(sim, 100);
    if (roll < 55) {
        draw_person(sim, op);
        return LOCK_SUBJECT;
    }
    if (roll < 60 && governance_is_heavy(sim)) {
        snprintf(op->member, sizeof(op->member), "ep%" PRIu64, sim_below(sim, POINT_IDS));
        return LOCK_POINT;
    }
    snprintf(op->member, sizeof(op->member), "%s", PICK(sim, resources));
    return LOCK_RESOURCE;
}

static void put_lock_name(enum lock_kind kind, const char *target, char out[48])
{
    char name[LOCK_NAME_SIZE];
    bool fits = slice_to_cstr(lock_name(kind, slice_str(target), name), out, 48);
    CHECK(fits);
}

/* Picks a lock, mostly one that was set recently. */
static void name_lock(struct governance *governance, struct workload_op *op)
{
    struct sim *sim = governance->sim;
    uint64_t n = governance->n_locks < KNOWN_LOCKS ? governance->n_locks : KNOWN_LOCKS;
    if (n > 0 && sim_chance(sim, 900000)) {
        memcpy(op->name, governance->locks[sim_below(sim, n)], sizeof(governance->locks[0]));
    } else {
        enum lock_kind kind = draw_lock(sim, op);
        put_lock_name(kind, op->member, op->name);
    }
    op->command.unlock.name = slice_str(op->name);
    /* Most unlocks name a revision, which is often older than the lock. */
    const struct sim_node *leader = nodes_leader(sim);
    const struct store *store = leader != NULL ? replica_store(leader->replica) : NULL;
    const uint64_t revision = store != NULL ? store_revision(store) : 0, age = sim_below(sim, 100);
    op->command.unlock.revision = revision > age && sim_chance(sim, 700000) ? revision - age : 0;
}

static void close_review(struct sim *sim, struct workload_op *op, const struct governed_grant *grant)
{
    op->command.close_review.grant = grant->id;
    op->command.close_review.verdict = REVIEW_JUSTIFIED;
    op->command.close_review.comment = slice_str("looked at");
    if (sim_chance(sim, 150000)) {
        act_as(op, "user:req", grant->requester);
    } else {
        act_as(op, "user:app", sim_below(sim, 3));
    }
}

static void draw_target(struct governance *governance, struct workload_op *op)
{
    struct sim *sim = governance->sim;
    struct command *command = &op->command;
    switch (command->type) {
    case COMMAND_UNLOCK:
        name_lock(governance, op);
        break;
    case COMMAND_OFFBOARD:
        command->offboard.subject = draw_person(sim, op);
        break;
    case COMMAND_REMOVE_POLICY:
        command->remove_policy.name = governance_is_heavy(sim) && sim_chance(sim, 100000)
                                          ? slice_str("base")
                                          : name_object(op, "p", sim_below(sim, POLICIES));
        break;
    case COMMAND_VERIFY_REVOCATIONS:
        if (sim_chance(sim, 500000))
            command->verify_revocations.requester = name_object(op, "user:req", sim_below(sim, 3));
        break;
    case COMMAND_REMOVE_ELIGIBILITY:
    case COMMAND_CERTIFY_ELIGIBILITY:
        command_set_name(command, name_object(op, "e", sim_below(sim, ELIGIBILITIES)));
        break;
    case COMMAND_CLOSE_CAMPAIGN:
        command->close_campaign.name = name_object(op, "c", sim_below(sim, CAMPAIGNS));
        break;
    case COMMAND_SET_LIFECYCLE:
        /* Set the threshold to one mover, so that mass revocations await confirmation even with the few users of this
         * workload. */
        command->set_lifecycle.settings = slice_str("\x08\x01");
        break;
    case COMMAND_PREFER_LEADER: { /* Up to three consecutive nodes of the sequence 3, 1, 2, 3, 1. */
        const uint64_t n_nodes = sim_below(sim, 4);
        command->prefer_leader.preference =
            slice_of(&"\n\2\10\3\n\2\10\1\n\2\10\2\n\2\10\3\n\2\10\1"[4 * sim_below(sim, 3)], 4 * n_nodes);
        break;
    }
    case COMMAND_CONFIRM_HOLD:
    case COMMAND_DISMISS_HOLD:
        command_set_name(command, sim_chance(sim, 600000)
                                      ? name_object(op, "policy:p", sim_below(sim, POLICIES))
                                      : slice_str(sim_chance(sim, 500000) ? "eligibility" : "roles"));
        break;
    case COMMAND_SET_LOCAL_DOMAIN:
        command->set_local_domain.domain =
            sim_chance(sim, 500000) ? slice_str("corp.example") : slice_str("other.example");
        command->set_local_domain.add = (uint32_t)sim_below(sim, 2);
        break;
    default:
        break;
    }
}

void governance_next(struct governance *governance, struct workload_op *op, const struct governed_grant *grant)
{
    struct sim *sim = governance->sim;
    struct command *command = &op->command;
    command->type = governance->based ? draw_kind(sim) : COMMAND_APPLY_POLICY;
    bool of_grant = command->type == COMMAND_CLOSE_REVIEW || command->type == COMMAND_SET_TOKEN;
    if (!governance_is_heavy(sim) && command->type == COMMAND_OFFBOARD) {
        command->type = COMMAND_UNLOCK;
    }
    if (of_grant && (grant == NULL || (command->type == COMMAND_CLOSE_REVIEW && !grant->break_glass))) {
        command->type = COMMAND_LOCK;
    }
    act_as_operator(op);
    if (command_has_reason(command->type)) {
        command_set_reason(command, slice_str("as planned"));
    }
    if (command->type == COMMAND_CLOSE_REVIEW) {
        close_review(sim, op, grant);
    } else if (command->type == COMMAND_SET_TOKEN) {
        command->set_token.grant = grant->id;
        act_as(op, "user:req", grant->requester);
    } else if (command->type == COMMAND_REPORT_STANDING_ACCESS || command->type == COMMAND_SET_CATALOG) {
        act_as(op, "user:ep", sim_below(sim, 2));
    } else if (command->type == COMMAND_SET_ROLES) {
        draw_roles(sim, op);
    } else if (command->type == COMMAND_SET_ROLE_EXPIRY) {
        command->set_role_expiry.member = slice_str("user:stand-in");
        command->set_role_expiry.roles = sim_chance(sim, 500000) ? ROLE_AUDITOR : ROLE_AUDITOR | ROLE_OPERATOR;
        command->set_role_expiry.expires_ms = -sim_between(sim, 100, 3000);
    } else if (command->type == COMMAND_LOCK) {
        op->lock_kind = draw_lock(sim, op);
    } else {
        draw_target(governance, op);
    }
}

/* --- Filling in values -------------------------------------------------------------------------------------------- */

/* Copies the encoded value into the operation's memory, sets it as the command's object, and frees `out`. */
static void store_value(struct workload_op *op, struct buf *out, lapse_result encoded)
{
    CHECK(lapse_is_ok(encoded) && out->len <= sizeof(op->value));
    memcpy(op->value, out->data, out->len);
    command_set_object(&op->command, slice_of(op->value, out->len));
    buf_free(out);
}

static void fill_lock(struct sim *sim, struct workload_op *op, int64_t now_ms)
{
    struct lock lock = {.kind = op->lock_kind, .target = slice_str(op->member), .reason = slice_str("an incident")};
    if (lock.kind == LOCK_POINT || !governance_is_heavy(sim) || sim_chance(sim, 800000)) {
        lock.until_ms = now_ms + sim_between(sim, 20, 800);
    }
    struct buf out;
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, lock_encode(&lock, &out));
}

/* A policy under construction, with storage for its rules and patterns. */
struct draft {
    struct policy_rule rules[DRAWN_RULES + 2];
    struct slice items[PATTERNS_MAX];
    uint32_t n_items, n_rules;
};

/* Parses a space-separated list of patterns into the draft's storage. */
static struct policy_patterns parse_patterns(struct draft *draft, const char *string)
{
    struct policy_patterns patterns = {.items = draft->items + draft->n_items};
    struct slice rest = slice_str(string);
    while (draft->n_items < PATTERNS_MAX && scope_next(&rest, &draft->items[draft->n_items])) {
        draft->n_items++;
        patterns.n++;
    }
    CHECK(rest.len == 0);
    return patterns;
}

static struct policy_rule *add_rule(struct draft *draft, const char *name, const char *resources)
{
    CHECK(draft->n_rules < ARRAY_LEN(draft->rules));
    struct policy_rule *rule = &draft->rules[draft->n_rules++];
    *rule = (struct policy_rule){.name = slice_str(name),
                                 .requesters = parse_patterns(draft, "*"),
                                 .subjects = parse_patterns(draft, "*"),
                                 .resources = parse_patterns(draft, resources),
                                 .delegation_depth = 4};
    return rule;
}

static void add_step(struct draft *draft, struct policy_rule *rule, uint32_t count, const char *approvers)
{
    rule->steps[rule->n_steps++] = (struct policy_step){count, parse_patterns(draft, approvers)};
}

static void draw_limits(struct sim *sim, struct policy_rule *rule)
{
    rule->limits.concurrent = (uint32_t)sim_below(sim, 4);
    if (sim_chance(sim, 500000)) {
        rule->limits.requests = 1 + (uint32_t)sim_below(sim, 5);
        rule->limits.window_ms = sim_between(sim, 1000, 3000);
        rule->limits.hold = sim_chance(sim, 500000);
    }
}

static void draw_approval(struct sim *sim, struct draft *draft, struct policy_rule *rule)
{
    switch (sim_below(sim, 5)) {
    case 0:
        rule->automatic = true;
        break;
    case 1:
        add_step(draft, rule, 1, "user:app0");
        add_step(draft, rule, 1, "user:app*");
        break;
    case 2:
        add_step(draft, rule, 2, "user:app*");
        break;
    case 3:
        rule->self_approval = true;
        add_step(draft, rule, 1 + (uint32_t)sim_below(sim, 2), "user:req* user:app*");
        break;
    default:
        if (logins_are_there(sim)) {
            add_step(draft, rule, 1, SIM_GROUP);
        }
        break;
    }
}

static void draw_rule(struct sim *sim, struct draft *draft)
{
    static const char *const names[DRAWN_RULES] = {"first", "second", "third"};
    static const char *const resources[] = {"db/r0", "db/r1 db/r2", "db/r3 db/r4/*", "db/r4/* db/r5/*", "db/*"};
    static const char *const requesters[] = {"user:req*", "user:req0 user:req1", "user:req2", "*"};
    struct policy_rule *rule = add_rule(draft, names[draft->n_rules], PICK(sim, resources));
    rule->requesters = parse_patterns(draft, PICK(sim, requesters));
    uint64_t roll = sim_below(sim, 10);
    if (roll == 0) {
        static const char *const denied[] = {"db/r0", "db/r4/x", "db/r5/x", "db/r4/*"};
        *rule = (struct policy_rule){.name = rule->name,
                                     .deny = true,
                                     .requesters = parse_patterns(draft, "user:req2 user:req3"),
                                     .resources = parse_patterns(draft, PICK(sim, denied))};
        return;
    }
    draw_approval(sim, draft, rule);
    draw_limits(sim, rule);
    rule->break_glass = roll == 1;
    rule->review_within_ms = rule->break_glass ? sim_between(sim, 1000, 4000) : 0;
    rule->eligibility = roll == 2 || roll == 3;
    rule->token = (enum token_rule)sim_below(sim, 3);
    rule->delegation_depth = (uint32_t)sim_below(sim, 4);
    rule->max_duration_ms = sim_chance(sim, 300000) ? sim_between(sim, 5000, 60000) : 0;
    rule->decide_within_ms = sim_chance(sim, 300000) ? sim_between(sim, 1000, 3000) : 0;
}

/* Drafts the fallback policy for all resources. It requires one approver, and sometimes none for break-glass access. */
static void draft_base(struct sim *sim, struct draft *draft)
{
    struct policy_rule *emergency = add_rule(draft, "emergency", "*");
    emergency->break_glass = true;
    emergency->automatic = sim_chance(sim, 500000);
    emergency->review_within_ms = sim_between(sim, 1000, governance_is_heavy(sim) ? 5000 : 60000);
    add_rule(draft, "ordinary", "*");
}

static void fill_policy(struct governance *governance, struct workload_op *op)
{
    struct sim *sim = governance->sim;
    struct draft draft = {0};
    struct buf out;
    bool base = !governance->based || sim_chance(sim, 150000);
    struct policy policy = {.name = slice_str("base"), .priority = 1000};
    if (base) {
        draft_base(sim, &draft);
    } else {
        policy.name = name_object(op, "p", sim_below(sim, POLICIES));
        policy.priority = 1 + (uint32_t)sim_below(sim, 10);
        for (uint64_t n = 1 + sim_below(sim, DRAWN_RULES); n > 0; n--) {
            draw_rule(sim, &draft);
        }
    }
    policy.revoke_disallowed = sim_chance(sim, 300000);
    policy.rules = draft.rules;
    policy.n_rules = draft.n_rules;
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, policy_encode(&policy, &out));
}

static void fill_eligibility(struct sim *sim, struct workload_op *op, int64_t now_ms)
{
    static const char *const members[] = {"user:req0", "user:req1", "user:req2", "user:req*"};
    static const char *const resources[] = {"*", "db/*", "db/r1", "db/r4/*"};
    struct eligibility eligibility = {.name = name_object(op, "e", sim_below(sim, ELIGIBILITIES)),
                                      .member = slice_str(PICK(sim, members)),
                                      .resources = {slice_str(PICK(sim, resources))},
                                      .n_resources = 1,
                                      .reason = slice_str("on the rota"),
                                      .expires_ms = now_ms + sim_between(sim, 100, 8000)};
    struct buf out;
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, eligibility_encode(&eligibility, &out));
}

static void fill_campaign(struct sim *sim, struct workload_op *op, int64_t now_ms)
{
    static const char *const scopes[] = {"*", "db/*", "db/r4/*"};
    struct campaign campaign = {.name = name_object(op, "c", sim_below(sim, CAMPAIGNS)),
                                .due_ms = now_ms + sim_between(sim, 100, 3000),
                                .reason = slice_str("each quarter")};
    /* Never include the approvers, because they would lose their role and all approvals would stop. */
    campaign.members[campaign.n_members++] = slice_str("user:req*");
    if (sim_chance(sim, 500000)) {
        campaign.members[campaign.n_members++] = slice_str("user:stand-in");
    }
    if (sim_chance(sim, 500000)) {
        campaign.resources[campaign.n_resources++] = slice_str(PICK(sim, scopes));
    }
    struct buf out;
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, campaign_encode(&campaign, &out));
}

/* Mostly generates a new token, and sometimes reuses the token of another grant. */
static void fill_token(struct governance *governance, struct workload_op *op)
{
    if (!sim_chance(governance->sim, 150000) || !governance_draw_token(governance, op->value)) {
        sim_random_bytes(governance->sim, op->value, 32);
    }
    op->command.set_token.token_sha256 = slice_of(op->value, 32);
}

/* Builds a standing-access report. It uses few accounts, so that they repeatedly appear and disappear. */
static void fill_standing(struct sim *sim, struct workload_op *op)
{
    static const char *const accounts[] = {"dev1", "dev2", "app"};
    const struct standing_scan scan = {.resource = slice_str("db/r1/orders"),
                                       .program = slice_str("proxy"),
                                       .database = slice_str("orders"),
                                       .interval_ms = 1000};
    struct standing_finding finding = {.kind = slice_str("login"), .account = slice_str(PICK(sim, accounts))};
    struct buf out;
    finding.gone = sim_chance(sim, 400000);
    buf_init(&out, sizeof(op->value));
    struct wire_writer writer = wire_writer(&out);
    standing_scan_write(&writer, &scan);
    standing_finding_put(&writer, FIELD_STANDING_SCAN_CHANGES, &finding);
    store_value(op, &out, writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok());
}

/* Builds a catalog. The enforcement point "ep1" belongs to "user:ep1". */
static void fill_catalog(struct sim *sim, struct workload_op *op)
{
    const struct catalog catalog = {.point = slice_str(op->principal + strlen("user:")),
                                    .entries = {{slice_str("db/r1/orders"), {slice_str("read")}, 1}},
                                    .n_entries = 1,
                                    .connectable = sim_chance(sim, 500000)};
    struct buf out;
    buf_init(&out, sizeof(op->value));
    struct wire_writer writer = wire_writer(&out);
    catalog_write(&writer, &catalog);
    store_value(op, &out, writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok());
}

/* Builds a change set with a policy and an eligibility that the caller assumes to be new. Sometimes a third item
 * follows, which is rejected. */
static void fill_changes(struct governance *governance, struct workload_op *op, int64_t now_ms)
{
    struct sim *sim = governance->sim;
    struct buf out;
    buf_init(&out, sizeof(op->value));
    struct wire_writer writer = wire_writer(&out);
    change_set_write(&writer, &(struct change_set){.reason = slice_str("as planned")});
    fill_policy(governance, op);
    if (op->name[0] == 'p' && command_get_object(&op->command).len < sizeof(op->value) - 200) {
        change_item_put(
            &writer, FIELD_CHANGE_SET_ITEMS,
            &(struct change_item){ITEM_POLICY, slice_str(op->name), .policy = command_get_object(&op->command)});
    }
    fill_eligibility(sim, op, now_ms);
    change_item_put(
        &writer, FIELD_CHANGE_SET_ITEMS,
        &(struct change_item){ITEM_ELIGIBILITY, slice_str(op->name), .eligibility = command_get_object(&op->command)});
    if (sim_chance(sim, 200000)) {
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &(struct change_item){ITEM_ISSUER, slice_str("none"), true});
    }
    store_value(op, &out, writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok());
}

void governance_fill(struct governance *governance, struct workload_op *op, int64_t now_ms)
{
    struct sim *sim = governance->sim;
    switch (op->command.type) {
    case COMMAND_LOCK:
        fill_lock(sim, op, now_ms);
        break;
    case COMMAND_APPLY_POLICY:
        fill_policy(governance, op);
        break;
    case COMMAND_PUT_ELIGIBILITY:
        fill_eligibility(sim, op, now_ms);
        break;
    case COMMAND_CERTIFY_ELIGIBILITY:
        op->command.certify_eligibility.expires_ms = now_ms + sim_between(sim, 100, 8000);
        break;
    case COMMAND_START_CAMPAIGN:
        fill_campaign(sim, op, now_ms);
        break;
    case COMMAND_SET_CATALOG:
        fill_catalog(sim, op);
        break;
    case COMMAND_REPORT_STANDING_ACCESS:
        fill_standing(sim, op);
        break;
    case COMMAND_APPLY_CHANGES:
        op->name[0] = '\0';
        fill_changes(governance, op, now_ms);
        break;
    case COMMAND_SET_TOKEN:
        fill_token(governance, op);
        break;
    default:
        break;
    }
}

void governance_succeeded(struct governance *governance, const struct workload_op *op)
{
    governance->based = governance->based || op->command.type == COMMAND_APPLY_POLICY;
    if (op->command.type == COMMAND_SET_TOKEN) {
        memcpy(governance->tokens[governance->n_tokens++ % KNOWN_TOKENS].sha256, op->value, 32);
    } else if (op->command.type == COMMAND_LOCK || op->command.type == COMMAND_OFFBOARD) {
        enum lock_kind kind = op->command.type == COMMAND_LOCK ? op->lock_kind : LOCK_SUBJECT;
        put_lock_name(kind, op->member, governance->locks[governance->n_locks++ % KNOWN_LOCKS]);
    }
}

bool governance_draw_token(struct governance *governance, uint8_t sha256[32])
{
    uint64_t n = governance->n_tokens < KNOWN_TOKENS ? governance->n_tokens : KNOWN_TOKENS;
    if (n == 0) {
        return false;
    }
    memcpy(sha256, governance->tokens[sim_below(governance->sim, n)].sha256, 32);
    return true;
}
