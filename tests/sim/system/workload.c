#include "tests/sim/system/workload.h"

#include <stdio.h>

#include "base/random.h"
#include "proto/policy/account.h"
#include "proto/policy/login.h"
#include "tests/sim/system/ageing.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/small_store.h"

#define GROUP "group:dba"
#define PLAIN_POLICY "plain"
#define MANY_DERIVED_GRANTS 50
/* Number of grants in a run from which users no longer request many grants at once. */
#define MANY_GRANTS 300
#define CALL_TIMEOUT_MS 3000
#define HOUR_MS 3600000

/* A list of strings and its length, as consecutive members of liblapse's structs. */
#define STRINGS(...) (const char *const[]){__VA_ARGS__}, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *)

/* --- Configuration ------------------------------------------------------------------------------------------------ */

static lapse_result apply_policy(struct lapse_client *operator, const char * name, const char *requesters,
                                 const char *action, struct lapse_error *error)
{
    static const char *const everything[] = {"*"};
    struct lapse_policy_rule rule = {
        .name = "all",
        .requesters = STRINGS(requesters),
        .subjects = STRINGS("user:*"),
        .resources = STRINGS("relay/*", "db/*", "tcp/*", "roles/*", "mcp/*", "web/*", TRANSIENT_AREA "*"),
        .actions = STRINGS(action),
        .automatic = true,
        .delegation_depth = 2,
        .delegates = STRINGS("user:*"),
        .budget = {.time_ms = strcmp(name, TASK_POLICY) == 0 ? 2 * HOUR_MS : 0,
                   .helpers = strcmp(name, TASK_POLICY) == 0 ? 4 : 0}};
    if (strcmp(name, LOAD_POLICY) == 0) {
        rule.subjects = rule.resources = everything;
        rule.n_resources = 1;
    }
    const struct lapse_apply_policy_args args = {
        .policy = {.name = name, .revoke_disallowed = true, .rules = &rule, .n_rules = 1},
        .wait = LAPSE_WAIT_COMMITTED};
    struct lapse_change change;
    return lapse_apply_policy(operator, & args, 60000, &change, error);
}

lapse_result workload_replace_policy(struct lapse_client *operator, bool allows, struct lapse_error *error)
{
    return apply_policy(operator, REPLACEABLE_POLICY, "user:*", allows ? ACTION : "other", error);
}

static void assign_role(struct lapse_client *operator, const char * member, const char *role)
{
    const struct lapse_set_roles_args args = {.binding = {.member = member, .roles = STRINGS(role)}};
    struct lapse_roles_change change;
    MUST_SUCCEED(lapse_set_roles, operator, & args, &change);
}

static bool has_logins(void)
{
    return feature_is_enabled(WITH_LOGOUT) || feature_is_enabled(WITH_GROUP_LOSS) ||
           feature_is_enabled(WITH_SCIM_DISABLE);
}

static void configure_identity_provider(struct lapse_client *operator)
{
    static const uint8_t token_sha256[32] = {1};
    const struct lapse_put_issuer_args issuer = {.issuer = {.name = ISSUER,
                                                            .url = "https://login.example.org",
                                                            .client_id = "lapse",
                                                            .person = {.name = "email", .groups = "groups"}}};
    const struct lapse_put_scim_client_args sender = {
        .scim_client = {.name = SCIM_CLIENT, .issuer = ISSUER, .token_sha256 = {token_sha256, sizeof token_sha256}}};
    struct lapse_change change;
    MUST_SUCCEED(lapse_put_issuer, operator, & issuer, &change);
    MUST_SUCCEED(lapse_put_scim_client, operator, & sender, &change);
    for (const struct person *person = world.people; person < world.people + PEOPLE; person++) {
        const struct lapse_add_account_args account = {
            .account = {.issuer = ISSUER, .id = person->name, .person = person->name}};
        MUST_SUCCEED(lapse_add_account, operator, & account, &change);
    }
}

void workload_configure(struct lapse_client *operator)
{
    struct lapse_change change;
    struct lapse_error error;
    for (uint32_t i = 0; i < PEOPLE; i++) {
        (void)snprintf(world.people[i].name, NAME_SIZE, "user:dev%u", i + 1);
        world.people[i].is_in_group = true;
    }
    assign_role(operator, "user:dev*", "requester");
    assign_role(operator, ENFORCER, "enforcer");
    if (has_logins())
        configure_identity_provider(operator);
    if (feature_is_enabled(WITH_SECOND_NAME)) {
        const struct lapse_add_account_args account = {
            .account = {.issuer = CERTIFICATE_ISSUER, .id = "user:dev1-laptop", .person = world.people[0].name}};
        strcpy(world.people[0].second_name, account.account.id);
        MUST_SUCCEED(lapse_add_account, operator, & account, &change);
    }
    if (!lapse_is_ok(apply_policy(operator, PLAIN_POLICY, "user:*", ACTION, &error)) ||
        !lapse_is_ok(apply_policy(operator, TASK_POLICY, world.people[PEOPLE - 1].name, ACTION, &error)) ||
        !lapse_is_ok(apply_policy(operator, GROUP_POLICY, GROUP, ACTION, &error)) ||
        (availability_has_profile() &&
         !lapse_is_ok(apply_policy(operator, LOAD_POLICY, "user:dev-load*", ACTION, &error))) ||
        !lapse_is_ok(workload_replace_policy(operator, true, &error)))
        oracle_abort("lapse_apply_policy", &error);
}

/* --- Logins ------------------------------------------------------------------------------------------------------- */

bool workload_log_in(struct person *person)
{
    struct known_login *known = person->login;
    struct command command = {.type = known != NULL ? COMMAND_RENEW_LOGIN : COMMAND_LOG_IN};
    if (known == NULL) {
        known = mem_alloc(sizeof *known);
        random_bytes(known->key, sizeof known->key);
    }
    const struct login login = {.key = slice_of(known->key, sizeof known->key),
                                .subject = slice_str(person->name),
                                .groups = {slice_str(GROUP)},
                                .n_groups = person->is_in_group,
                                .issuer = slice_str(ISSUER),
                                .issuer_subject = slice_str(person->name),
                                .until_ms = -LOGIN_MS};
    struct buf value;
    buf_init(&value, SIZE_MAX);
    CHECK(lapse_is_ok(login_encode(&login, &value)));
    command_set_object(&command, buf_slice(&value));
    const bool is_committed = cluster_commit(CORE_LOG_IN, &command);
    if (is_committed && command.type == COMMAND_LOG_IN)
        person->login = known;
    return is_committed;
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

/* Returns NULL if the request was rejected or its outcome is unknown. */
static struct known_grant *request_grant(struct lapse_client *client, struct lapse_request_args *args)
{
    static const char *const actions[] = {ACTION};
    struct lapse_mutation result;
    struct lapse_error error;
    static const char *const tickets[] = {"INC-1", "INC-2", "INC-3"};
    args->justification = "simulated work";
    args->ticket = feature_is_enabled(WITH_REVOKE_TICKET) ? tickets[sim_below(ARRAY_LEN(tickets))] : NULL;
    args->actions = args->extends == NULL ? actions : NULL;
    args->n_actions = args->extends == NULL;
    /* Between far regions, a new connection and a commit take longer than one attempt of the usual timeout. */
    const uint32_t timeout_ms = feature_is_enabled(WITH_FAR_REGIONS) ? 4 * CALL_TIMEOUT_MS : CALL_TIMEOUT_MS;
    if (!lapse_is_ok(lapse_request(client, args, timeout_ms, &result, &error))) {
        sim_trace("a request failed: %s", error.message);
        return NULL;
    }
    struct known_grant *grant = history_find_grant(result.grant.id);
    lapse_mutation_free(&result);
    return grant;
}

/* Names a new subtree, so that no unrelated grant allows the same access. */
static void name_resource(char resource[NAME_SIZE], const char *area)
{
    static uint32_t counter;
    (void)snprintf(resource, NAME_SIZE, "%s%u/*", area, counter++);
}

/* Names one of a few subtrees, which the grants of all people share. */
static void name_shared_resource(char resource[NAME_SIZE], const char *area)
{
    (void)snprintf(resource, NAME_SIZE, "%sshared%u/*", area, sim_below(2));
}

struct known_grant *workload_request_plain_grant(struct lapse_client *client, const char *subject, const char *area)
{
    char resource[NAME_SIZE];
    name_resource(resource, area);
    return request_grant(client,
                         &(struct lapse_request_args){
                             .subject = subject, .resource = resource, .duration_ms = HOUR_MS, .policy = PLAIN_POLICY});
}

/* Returns a random grant duration. Durations above 60 s can trigger the guard's warning one minute before the
 * deadline. */
static int64_t draw_duration_ms(void)
{
    if (feature_is_enabled(WITH_SLOW_ACTIVATION))
        return sim_between(5000, 12000); /* The grant expires while its point is synchronizing again. */
    if (feature_is_enabled(WITH_AGEING) && sim_chance(60))
        return ageing_draw_duration_ms();
    return feature_is_enabled(WITH_SHORT_GRANTS) && sim_chance(60) ? sim_between(1000, 8000)
                                                                   : sim_between(61000, 200000);
}

static const char *draw_policy(const struct person *person)
{
    if (feature_is_enabled(WITH_REVOKE_TASK) && person == &world.people[PEOPLE - 1])
        return TASK_POLICY;
    if (feature_is_enabled(WITH_POLICY_CHANGE) && sim_chance(30))
        return REPLACEABLE_POLICY;
    return feature_is_enabled(WITH_GROUP_LOSS) && sim_chance(30) ? GROUP_POLICY : PLAIN_POLICY;
}

static void derive_grants(struct lapse_client *client, const struct known_grant *parent, uint32_t count)
{
    char resource[NAME_SIZE + 16];
    struct lapse_request_args args = {.subject = "user:helper", .resource = resource, .parent = parent->id_text};
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(resource, sizeof resource, "%s%u", parent->resource, i);
        args.policy = parent->policy;
        args.deadline_ms = parent->deadline_ms;
        if (sim_chance(50) && parent->deadline_ms > history_time_ms() + 3000)
            args.deadline_ms = history_time_ms() + sim_between(1000, 3000);
        if (request_grant(client, &args) == NULL)
            return;
    }
}

/* Derives a short grant, and requests as many unrelated grants as the store keeps after their end. They expire just
 * after the derived grant, so the store removes that grant before an enforcement point has reported its sessions. */
static void derive_before_mass_expiry(struct lapse_client *client, const struct known_grant *parent)
{
    char resource[NAME_SIZE];
    const int64_t deadline_ms = history_time_ms() + sim_between(1000, 3000);
    struct lapse_request_args derived = {.subject = "user:helper",
                                         .resource = parent->resource,
                                         .parent = parent->id_text,
                                         .policy = parent->policy,
                                         .deadline_ms = deadline_ms};
    struct lapse_request_args unrelated = {
        .subject = parent->subject, .resource = resource, .policy = PLAIN_POLICY, .deadline_ms = deadline_ms + 1};
    bool is_granted = request_grant(client, &derived) != NULL;
    for (uint32_t i = 0; i < small_store_get_ended_grants_max() && is_granted; i++) {
        name_resource(resource, TRANSIENT_AREA);
        is_granted = request_grant(client, &unrelated) != NULL;
    }
}

/* Attaches a bearer token to one of the subject's grants, or to a grant that the subject has derived for the helper.
 * `login` is the login that the client presents, or NULL. */
static void attach_token(struct lapse_client *client, const char *subject, const struct known_login *login)
{
    struct known_grant *grant = history_pick_grant("");
    struct lapse_mutation result;
    struct lapse_error error;
    if (grant == NULL || grant->has_token || strcmp(grant->requester, subject) != 0)
        return;
    random_bytes(grant->token_sha256, sizeof grant->token_sha256);
    grant->token_login = login;
    grant->has_token = true;
    const struct lapse_set_token_args args = {NULL, grant->id_text, {grant->token_sha256, sizeof grant->token_sha256}};
    if (!lapse_is_ok(lapse_set_token(client, &args, CALL_TIMEOUT_MS, &result, &error)))
        sim_trace("grant-%u may have no token: %s", grant->number, error.message);
}

static void request_new_grant(struct lapse_client *client, const struct person *person, const char *subject)
{
    char resource[NAME_SIZE];
    const char *area = point_get_area(&world.points[sim_below(world.n_points)]);
    if (feature_is_enabled(WITH_SHARED_RESOURCES) && sim_chance(50))
        name_shared_resource(resource, area);
    else
        name_resource(resource, area);
    struct lapse_request_args args = {
        .subject = subject, .resource = resource, .duration_ms = draw_duration_ms(), .policy = draw_policy(person)};
    if (feature_is_enabled(WITH_COUNTED_USES) && sim_chance(30))
        args.max_uses = 1 + sim_below(4);
    if (feature_is_enabled(WITH_SCHEDULED_GRANTS) && sim_chance(30))
        args.not_before_ms = history_time_ms() + (sim_chance(70) ? sim_between(1000, 8000) : draw_duration_ms());
    const struct known_grant *grant = request_grant(client, &args);
    if (grant == NULL || args.max_uses > 0)
        return;
    if (feature_is_enabled(WITH_MANY_DERIVED_GRANTS) && sim_chance(40) && world.n_grants < MANY_GRANTS)
        derive_grants(client, grant, MANY_DERIVED_GRANTS);
    else if (feature_is_enabled(WITH_DERIVED_GRANTS) && small_store_get_ended_grants_max() != 0 &&
             world.n_grants < MANY_GRANTS && sim_chance(70))
        derive_before_mass_expiry(client, grant);
    else if (feature_is_enabled(WITH_DERIVED_GRANTS) && sim_chance(50))
        derive_grants(client, grant, 1);
}

/* Extends the grant that expires next among those under which the subject has an open access. */
static void extend_grant(struct lapse_client *client, const char *subject)
{
    const struct known_grant *next = NULL;
    for (uint32_t i = 0; i < world.n_accesses; i++) {
        const struct known_grant *grant = world.accesses[i]->grant;
        if (world.accesses[i]->closed_us > sim_now_us() && grant->ended_us == FOREVER && !grant->is_extended &&
            strcmp(grant->subject, subject) == 0 && (next == NULL || grant->deadline_ms < next->deadline_ms))
            next = grant;
    }
    /* An early extension overlaps its predecessor for long enough that commands find both. */
    const bool is_early =
        features_have_any(FEATURE_BIT(WITH_AGEING) | FEATURE_BIT(WITH_REVOKE_TICKET)) && sim_chance(50);
    if (next != NULL && (is_early || next->deadline_ms - history_time_ms() < sim_spread(1500, 12000)))
        (void)request_grant(client,
                            &(struct lapse_request_args){.extends = next->id_text, .duration_ms = draw_duration_ms()});
}

/* Requests an unrelated grant for some of the subject's accesses that a point keeps without a lease. */
static void overlap_kept_accesses(struct lapse_client *client, const char *subject)
{
    for (uint32_t i = 0; i < world.n_accesses; i++) {
        const struct access *access = world.accesses[i];
        if (access->closed_us > sim_now_us() && access->grant->ended_us == FOREVER &&
            strcmp(access->grant->subject, subject) == 0 && !instance_is_deciding(access->point->instance) &&
            sim_chance(30))
            (void)request_grant(client, &(struct lapse_request_args){.subject = subject,
                                                                     .resource = access->grant->resource,
                                                                     .duration_ms = HOUR_MS,
                                                                     .policy = PLAIN_POLICY});
    }
}

void workload_run(void *arg)
{
    struct person *person = arg;
    const char *subject = person->second_name[0] != '\0' ? person->second_name : person->name;
    struct lapse_client *client = cluster_connect(subject, NULL);
    const struct known_login *login = NULL;
    while (sim_now_us() < world.active_until_us) {
        if (has_logins() && person->login == NULL && !person->is_reserved)
            (void)workload_log_in(person);
        if (login != person->login && subject == person->name) {
            lapse_client_free(client);
            login = person->login;
            client = cluster_connect(subject, login);
        }
        if (feature_is_enabled(WITH_EXTENSIONS))
            extend_grant(client, subject);
        if (feature_is_enabled(WITH_SLOW_ACTIVATION))
            overlap_kept_accesses(client, subject);
        if (sim_chance(70))
            request_new_grant(client, person, subject);
        for (int i = 0; i < 4 && feature_is_enabled(WITH_TOKENS); i++)
            attach_token(client, subject, subject == person->name ? login : NULL);
        thread_sleep(sim_between(100 * MILLISECOND, 1800 * MILLISECOND));
    }
    lapse_client_free(client);
}
