/* Number of recent grants from which operations choose their target. */
#include "tests/sim/workload/workload.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/model.h"
#include "tests/next/next.h"
#include "tests/sim/node.h"
#include "tests/sim/workload/workload_governance.h"
#include "tests/sim/workload/workload_logins.h"
#include "tests/sim/workload/workload_tasks.h"

#define RECENT 48u
#define SUBJECTS 5u
#define RESOURCES 6u
#define SUBTREES_FROM 4u /* Resources from this number on are requested as subtrees. */

struct known_grant {
    struct grant_id id;
    uint32_t requester, subject, resource;
    bool break_glass;
    struct grant_id bundle;
    uint32_t bundle_size; /* 0 if the grant was requested alone. */
};

struct workload {
    struct sim *sim;
    uint32_t n_roles; /* Number of role bindings submitted so far. */
    struct known_grant recent[RECENT];
    uint64_t n_known;
    struct governance governance;
    struct logins logins;
    struct tasks tasks;
};

struct workload *workload_new(struct sim *sim)
{
    struct workload *workload = mem_calloc(1, sizeof(*workload));
    workload->sim = sim;
    workload->governance.sim = workload->logins.sim = workload->tasks.sim = sim;
    return workload;
}

void workload_free(struct workload *workload)
{
    free(workload);
}

/* --- Names -------------------------------------------------------------------------------------------------------- */

static struct slice name_in(char out[32], const char *prefix, uint64_t number)
{
    snprintf(out, 32, "%s%" PRIu64, prefix, number);
    return slice_str(out);
}

static void act_as(struct workload_op *op, const char *prefix, uint64_t number)
{
    op->command.principal = name_in(op->principal, prefix, number);
}

static void act_as_operator(struct workload_op *op)
{
    snprintf(op->principal, sizeof(op->principal), "user:operator");
    op->command.principal = slice_str(op->principal);
}

/* Formats the name of a resource. `suffix` is appended if the resource is a subtree. */
static struct slice name_resource(struct workload_op *op, uint32_t resource, const char *suffix)
{
    snprintf(op->resource, sizeof(op->resource), "db/r%u%s", resource, resource < SUBTREES_FROM ? "" : suffix);
    return slice_str(op->resource);
}

static void name_target(struct workload_op *op, uint32_t subject, uint32_t resource, const char *suffix)
{
    op->command.request.terms.subject = name_in(op->subject, "user:sub", subject);
    op->command.request.terms.resource = name_resource(op, resource, suffix);
}

/* --- Choosing an operation ---------------------------------------------------------------------------------------- */

/* Picks one of the latest grants, mostly a very recent one. */
static const struct known_grant *draw_known(struct workload *workload)
{
    struct sim *sim = workload->sim;
    uint64_t n = workload->n_known < RECENT ? workload->n_known : RECENT;
    uint64_t span = sim_chance(sim, 700000) && n > 6 ? 6 : n;
    return &workload->recent[(workload->n_known - 1 - sim_below(sim, span)) % RECENT];
}

static enum command_type draw_type(struct workload *workload)
{
    static const struct {
        enum command_type type;
        uint32_t weight;
    } kinds[] = {{COMMAND_REQUEST, 30}, {COMMAND_APPROVE, 30},    {COMMAND_DENY, 2},
                 {COMMAND_CANCEL, 3},   {COMMAND_USE, 10},        {COMMAND_COMPLETE, 4},
                 {COMMAND_REVOKE, 10},  {COMMAND_BULK_REVOKE, 2}, {COMMAND_RECORD_USE, 4}};
    uint64_t roll = sim_below(workload->sim, 95);
    size_t i = 0;
    while (roll >= kinds[i].weight) {
        roll -= kinds[i].weight;
        i++;
    }
    return kinds[i].type;
}

static void give_role(struct workload *workload, struct workload_op *op)
{
    static const struct {
        const char *member;
        uint32_t roles;
    } bindings[] = {{"user:req*", ROLE_REQUESTER}, {"user:app*", ROLE_APPROVER}, {"user:ep*", ROLE_ENFORCER}};
    uint32_t i = workload->n_roles % 3;
    workload->n_roles++;
    act_as_operator(op);
    op->command.type = COMMAND_SET_ROLES;
    snprintf(op->member, sizeof(op->member), "%s", bindings[i].member);
    op->command.set_roles.member = slice_str(op->member);
    op->command.set_roles.roles = bindings[i].roles;
}

static void begin_op(struct workload *workload, struct workload_op *op)
{
    *op = (struct workload_op){0};
    sim_random_bytes(workload->sim, op->command.key.bytes, sizeof(op->command.key.bytes));
}

void workload_probe(struct workload *workload, struct workload_op *op, bool is_read)
{
    begin_op(workload, op);
    op->is_read = is_read;
    name_target(op, 0, 0, "");
    if (!is_read) {
        give_role(workload, op);
    }
}

/* Makes the command name some of the other members of the grant's bundle, or rarely an unrelated grant. */
static void draw_more_grants(struct workload *workload, struct workload_op *op, const struct known_grant *known)
{
    for (uint32_t i = 0; i < known->bundle_size; i++) {
        struct grant_id id = bundle_member_id(known->bundle, i);
        if (grant_id_compare(id, known->id) != 0 && sim_chance(workload->sim, 800000)) {
            op->more[op->n_more++] = sim_chance(workload->sim, 30000) ? draw_known(workload)->id : id;
        }
    }
}

/* Extends a grant, mostly as its requester. The operation keeps the subject and the resource, which the command
 * omits. */
static void draw_extension(struct workload *workload, struct workload_op *op)
{
    const struct known_grant *known = draw_known(workload);
    name_target(op, known->subject, known->resource, "/*");
    if (sim_chance(workload->sim, 800000)) {
        act_as(op, "user:req", known->requester);
    }
    op->command.request.terms = (struct grant){.extends = known->id};
    draw_more_grants(workload, op, known);
}

static void draw_request(struct workload *workload, struct workload_op *op)
{
    struct sim *sim = workload->sim;
    op->command.type = COMMAND_REQUEST;
    act_as(op, "user:req", sim_below(sim, 4));
    if (workload->n_known > 0 && governance_is_heavy(sim) && sim_chance(sim, 250000)) {
        draw_extension(workload, op);
    } else if (workload->n_known > 0 && sim_chance(sim, 250000)) {
        const struct known_grant *parent = draw_known(workload);
        op->command.request.terms.parent = parent->id;
        name_target(op, parent->subject, parent->resource, "/x");
    } else {
        const uint32_t resource = (uint32_t)sim_below(sim, RESOURCES);
        name_target(op, (uint32_t)sim_below(sim, SUBJECTS), resource, "/*");
    }
}

static void bulk_revoke(struct workload *workload, struct workload_op *op)
{
    struct sim *sim = workload->sim;
    struct store_filter *filter = &op->command.bulk_revoke.filter;
    op->command.type = COMMAND_BULK_REVOKE;
    act_as_operator(op);
    if (sim_chance(sim, 600000)) {
        filter->resource = name_resource(op, (uint32_t)sim_below(sim, RESOURCES), "/*");
    }
    if (filter->resource.len == 0 || sim_chance(sim, 300000)) {
        filter->subject = name_in(op->subject, "user:sub", sim_below(sim, SUBJECTS));
    }
}

/* Chooses the principal that approves or denies. Under policies, requesters may try to approve their own requests, also
 * under their other names. */
static void draw_approver(struct workload *workload, struct workload_op *op, const struct known_grant *known)
{
    struct sim *sim = workload->sim;
    uint64_t roll = governance_is_heavy(sim) ? sim_below(sim, 100) : 0;
    if (logins_are_there(sim) && sim_chance(sim, 400000)) {
        act_as(op, SIM_GROUP_MEMBERS, sim_below(sim, 2));
    } else if (roll < 75) {
        act_as(op, "user:app", sim_below(sim, 3));
    } else if (roll < 85) {
        act_as(op, "user:req", known->requester);
    } else if (roll < 90) {
        act_as(op, "user:sub", known->subject);
    } else {
        static const char *const forms[] = {"spiffe://sim.test/user/req", "spiffe://sim.test/user/app",
                                            "spiffe://sim.test/user/sub"};
        const uint64_t number = sim_below(sim, 2);
        act_as(op, forms[sim_below(sim, 3)], number);
    }
}

/* Chooses a governance operation for one of the latest grants, preferably a break-glass grant. */
static void draw_governance_op(struct workload *workload, struct workload_op *op)
{
    const struct known_grant *known = workload->n_known == 0 ? NULL : draw_known(workload);
    for (int i = 0; known != NULL && !known->break_glass && i < 8 && sim_chance(workload->sim, 800000); i++) {
        known = draw_known(workload);
    }
    struct governed_grant grant = {0};
    if (known != NULL) {
        grant = (struct governed_grant){known->id, known->requester, known->break_glass};
    }
    op->governs = true;
    governance_next(&workload->governance, op, known == NULL ? NULL : &grant);
}

/* Builds a node's usage batch with one entry for this grant. */
static void record_use(struct workload *workload, struct workload_op *op, struct grant_id grant)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct buf bytes;
    buf_init(&bytes, sizeof(op->value));
    struct wire_writer writer = wire_writer(&bytes);
    grant_id_format(grant, id);
    use_batch_write(&writer, &(struct use_batch){.sequence = 1});
    grant_use_put(&writer, FIELD_USE_BATCH_USES,
                  &(struct grant_use){.grant_id = slice_str(id), .count = 1 + sim_below(workload->sim, 100)});
    command_set_object(&op->command, slice_of(memcpy(op->value, bytes.data, bytes.len), bytes.len));
    buf_free(&bytes);
}

/* Returns a duration from 50 ms to about 100 s, with a roughly uniform logarithm. */
static int64_t draw_duration_ms(struct sim *sim)
{
    return (50 + (int64_t)sim_below(sim, 50)) << sim_below(sim, 11);
}

void workload_shorten(struct sim *sim, struct workload_op *op)
{
    if (!sim_chance(sim, 250000)) {
        return;
    }
    op->command.approve.duration_ms = (uint64_t)draw_duration_ms(sim);
    (void)snprintf(op->name, sizeof(op->name), "%lld ms", (long long)op->command.approve.duration_ms);
    op->command.approve.comment = slice_str(op->name);
}

static void act_on(struct workload *workload, struct workload_op *op, enum command_type type)
{
    struct sim *sim = workload->sim;
    const struct known_grant *known = draw_known(workload);
    op->command.type = type;
    if (command_has_grant(type)) {
        command_set_grant(&op->command, known->id);
    }
    if (command_has_more_grants(type)) {
        draw_more_grants(workload, op, known);
        command_set_more_grants(&op->command, slice_of(op->more, op->n_more * sizeof(op->more[0])));
    }
    switch (type) {
    case COMMAND_APPROVE:
        draw_approver(workload, op, known);
        workload_shorten(sim, op);
        break;
    case COMMAND_DENY:
        draw_approver(workload, op, known);
        break;
    case COMMAND_USE:
        act_as(op, "user:ep", 1);
        op->command.use.count = 1 + (uint32_t)sim_below(sim, 2);
        op->command.use.in_progress = op->command.key.bytes[0] % 4 == 0;
        op->command.use.count -= op->command.use.in_progress;
        break;
    case COMMAND_RECORD_USE:
        record_use(workload, op, known->id);
        break;
    case COMMAND_REVOKE:
        act_as_operator(op);
        break;
    default:
        act_as(op, "user:req", known->requester);
        break;
    }
}

static bool all_know_the_next_level(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if (sim->nodes[i]->level < nodes_new_level(sim)) {
            return false;
        }
    }
    return true;
}

/* Submits the next release's command at any time; it must be rejected unless all nodes support it. Sometimes raises the
 * feature level instead. */
static void draw_upgrade_op(struct workload *workload, struct workload_op *op)
{
    struct sim *sim = workload->sim;
    act_as_operator(op);
    if (all_know_the_next_level(sim) && sim_chance(sim, 200000)) {
        sim->raises_level = true;
        op->command.type = COMMAND_SET_FEATURE_LEVEL;
        op->command.set_feature_level.feature_level = nodes_new_level(sim);
    } else {
        op->command.type = (enum command_type)NEXT_NUMBER;
        op->command.unlock.name = slice_str("noted"); /* See tests/next/next_schema.py. */
    }
}

static void draw_next_op(struct workload *workload, struct workload_op *op)
{
    struct sim *sim = workload->sim;
    if (sim_chance(sim, sim->profile->governance_ppm)) {
        draw_governance_op(workload, op);
        return;
    }
    if (sim->profile->upgrades && sim_chance(sim, 50000)) {
        draw_upgrade_op(workload, op);
        return;
    }
    if (workload->n_known > 0 && sim_chance(sim, 200000)) {
        const struct known_grant *known = draw_known(workload);
        op->is_read = true;
        name_target(op, known->subject, known->resource, "/x");
        op->by_token = sim->profile->governance_ppm > 0 && sim_chance(sim, 200000) &&
                       governance_draw_token(&workload->governance, op->value);
        return;
    }
    enum command_type type = workload->n_known == 0 ? COMMAND_REQUEST : draw_type(workload);
    if (type == COMMAND_REQUEST) {
        draw_request(workload, op);
    } else if (type == COMMAND_BULK_REVOKE) {
        bulk_revoke(workload, op);
    } else {
        act_on(workload, op, type);
    }
}

void workload_next(struct workload *workload, struct workload_op *op)
{
    struct sim *sim = workload->sim;
    begin_op(workload, op);
    if (workload->n_roles < 3) {
        give_role(workload, op);
    } else if (sim->profile->tasks_ppm > 0 && sim_chance(sim, sim->profile->tasks_ppm)) {
        tasks_next(&workload->tasks, op);
    } else if (logins_are_there(sim) && sim_chance(sim, sim->profile->logins_ppm)) {
        logins_next(&workload->logins, op);
    } else {
        draw_next_op(workload, op);
        if (logins_are_there(sim)) {
            logins_call(&workload->logins, op);
        }
    }
}

/* --- Parameters of a request -------------------------------------------------------------------------------------- */

/* Adds `op->n_more` members to a request: the extensions of `op->more`, or the resources that follow the first. */
static void add_members(struct workload_op *op)
{
    const struct grant *terms = &op->command.request.terms;
    struct buf bytes;
    if (op->n_more == 0) {
        return;
    }
    buf_init(&bytes, sizeof(op->value));
    struct wire_writer writer = wire_writer(&bytes);
    for (uint32_t i = 0; i < op->n_more; i++) {
        struct workload_op named;
        struct request_item item = {.extends = op->more[i]};
        if (grant_id_is_zero(terms->extends)) {
            item.resource = name_resource(&named, ((uint32_t)(op->resource[4] - '0') + 1 + i) % RESOURCES, "/*");
            item.actions[item.n_actions++] = terms->actions[0];
        }
        request_item_put(&writer, DISK_REQUEST_ITEMS_ITEMS, &item);
    }
    op->command.request.more = slice_of(memcpy(op->value, bytes.data, bytes.len), bytes.len);
    buf_free(&bytes);
}

void workload_fill(struct workload *workload, struct workload_op *op, int64_t now_ms)
{
    static const struct slice action = {(const uint8_t *)"read", 4};
    struct sim *sim = workload->sim;
    if (op->logs_in) {
        logins_fill(&workload->logins, op);
        return;
    }
    if (op->governs) {
        governance_fill(&workload->governance, op, now_ms);
        return;
    }
    if (op->is_read || op->command.type != COMMAND_REQUEST) {
        return;
    }
    struct grant *terms = &op->command.request.terms;
    uint8_t random[10];
    sim_random_bytes(sim, random, sizeof(random));
    op->command.request.grant = grant_id_make(now_ms, random);
    if (!grant_id_is_zero(terms->extends)) {
        terms->justification = slice_str("not done yet");
        terms->duration_ms = sim_chance(sim, 800000) ? draw_duration_ms(sim) : 0;
        add_members(op);
        return;
    }
    terms->actions[0] = action;
    terms->n_actions = 1;
    terms->justification = slice_str("on call");
    if (sim_chance(sim, 150000)) {
        terms->deadline_ms = now_ms + draw_duration_ms(sim);
    } else {
        terms->duration_ms = draw_duration_ms(sim);
    }
    terms->break_glass = sim_chance(sim, governance_is_heavy(sim) ? 60000 : 10000);
    if (!terms->break_glass && sim_chance(sim, 150000)) {
        terms->not_before_ms = now_ms + sim_between(sim, 10, 4000);
    }
    if (sim_chance(sim, 200000)) {
        terms->pending_until_ms = now_ms + sim_between(sim, 50, 3000);
    }
    if (sim_chance(sim, 300000)) {
        terms->max_uses = 1 + (uint32_t)sim_below(sim, 5);
    }
    if (!op->of_agents && !terms->break_glass && grant_id_is_zero(terms->parent) && sim_chance(sim, 120000)) {
        op->n_more = 1 + (uint32_t)sim_below(sim, 3);
        add_members(op);
    }
}

void workload_succeeded(struct workload *workload, const struct workload_op *op)
{
    if (op->of_agents) {
        tasks_succeeded(&workload->tasks, op);
        return;
    }
    if (op->governs) {
        governance_succeeded(&workload->governance, op);
    } else if (op->logs_in) {
        logins_succeeded(&workload->logins, op);
    }
    if (op->command.type != COMMAND_REQUEST) {
        return;
    }
    for (uint32_t i = 0; i <= op->n_more; i++) {
        workload->recent[workload->n_known++ % RECENT] =
            (struct known_grant){.id = bundle_member_id(op->command.request.grant, i),
                                 .requester = (uint32_t)(op->principal[8] - '0'),
                                 .subject = (uint32_t)(op->subject[8] - '0'),
                                 .resource = ((uint32_t)(op->resource[4] - '0') + i) % RESOURCES,
                                 .break_glass = op->command.request.terms.break_glass,
                                 .bundle = op->command.request.grant,
                                 .bundle_size = op->n_more == 0 ? 0 : 1 + op->n_more};
    }
}

void workload_query(const struct workload_op *op, struct grant_query *query)
{
    *query = (struct grant_query){.subject = op->command.request.terms.subject,
                                  .resource = op->command.request.terms.resource,
                                  .action = slice_str("read")};
    query->key = op->command.login;
    if (op->by_token) {
        query->subject = (struct slice){0};
        query->token_sha256 = slice_of(op->value, 32);
    }
}
