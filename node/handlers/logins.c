/* Calls from the login port. Their callers are not logged in yet, and therefore have no role. */
#include <stdio.h>
#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "base/log.h"
#include "node/handlers/handlers_internal.h"
#include "node/membership/endpoints.h"
#include "proto/api/codec.h"
#include "proto/command/levels.h"
#include "proto/lapse/v1/login.pb.h"
#include "proto/policy/issuer.h"
#include "proto/policy/login.h"

void handle_issuers(struct core_call *call)
{
    const struct replica_member *members = NULL;
    char *list = (char *)core_call_alloc(call, replica_members(call->context->replica, &members) * HOST_PORT_SIZE + 1);
    call->state.objects.login_addresses = endpoints_list_login_addresses(call->handlers->parts.endpoints, list);
    call->roles = ROLE_OPERATOR;
    call->state.objects.kind = OBJECT_ISSUER;
    handle_objects(call);
}

static void respond_with(struct core_call *call, const struct object *object)
{
    struct login login;
    bool is_live = object != NULL && lapse_is_ok(login_decode(object->value, true, &login, NULL)) &&
                   store_login_is_live(core_call_store(call), login.subject, login.key);
    if (is_live)
        CHECK(lapse_is_ok(buf_append(&call->response, object->value.data, object->value.len)));
    else
        (void)lapse_fail(&call->error, LAPSE_UNAUTHENTICATED, LOGIN_HAS_ENDED);
    core_call_respond(call);
}

void handle_login(struct core_call *call)
{
    respond_with(call, store_object(core_call_store(call), OBJECT_LOGIN, call->state.login_name));
}

/* --- Names that already have roles -------------------------------------------------------------------------------- */

/* Returns the roles that a workload would obtain only through the part of its name that comes from its token's claims.
 * Any user who may name a repository or a service account controls that part, so these roles must not be given. */
static uint32_t roles_of_claimed_name(const struct core_call *call, struct slice subject)
{
    if (principal_is_person(subject))
        return 0;
    return store_roles_by_choice(core_call_store(call), subject, call->state.login_facts.given) &
           ~(uint32_t)ROLE_REQUESTER;
}

static void refuse_name(struct core_call *call, const struct login *login, uint32_t roles)
{
    char names[64] = "";
    for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
        if ((roles & role) != 0)
            cstr_append(names, sizeof names, "%s%s", names[0] == '\0' ? "" : ", ", role_name(role));
    /* Record the refusal under the login's subject, by which `lapse why` finds it. */
    CHECK(slice_to_cstr(login->subject, call->principal, sizeof call->principal));
    (void)lapse_fail(&call->error, LAPSE_PERMISSION_DENIED,
                     "login refused: %.100s has roles (%s), but part of that name comes from token claims. An operator "
                     "must add a workload rule with the full name (`lapse issuer apply`)",
                     call->principal, names);
    log_warn("login refused: the name has roles, so an operator must first assign it to this identity",
             LOG_SLICE("principal", login->subject), LOG_STR("roles", names), LOG_SLICE("issuer", login->issuer),
             LOG_SLICE("account", login->issuer_subject));
    core_call_respond(call);
}

/* --- Workload tokens ---------------------------------------------------------------------------------------------- */

/* Returns the existing login of this token and key, or NULL. A restarted container thus resumes its login. */
static const struct object *find_existing_login(const struct core_call *call, const struct login *login)
{
    const struct store *store = core_call_store(call);
    char name[LOGIN_NAME_SIZE];
    struct login live_login;
    bool is_live = login->token.len > 0 && store_login(store, login->subject, login->key, &live_login) &&
                   slice_equal(live_login.token, login->token);
    return is_live ? store_object(store, OBJECT_LOGIN, login_name(login->subject, login->key, name)) : NULL;
}

static void begin_login(struct core_call *call, const struct login *login)
{
    const struct object *live_login = find_existing_login(call, login);
    uint32_t roles = roles_of_claimed_name(call, login->subject);
    if (roles != 0) {
        refuse_name(call, login, roles);
    } else if (live_login != NULL) {
        respond_with(call, live_login);
    } else {
        core_call_write_as(call, (struct slice){0});
    }
}

/* --- Groups beyond the limit of a login --------------------------------------------------------------------------- */

/* Splits `joined` into a sorted array without duplicates. The caller frees it. */
static struct slice *groups_of(struct slice joined, uint32_t *n)
{
    struct slice *groups = NULL, group;
    uint32_t capacity = 0, n_unique = 0;
    for (*n = 0; scope_next(&joined, &group); groups[(*n)++] = group)
        ARRAY_GROW(groups, *n, capacity);
    qsort(groups, *n, sizeof *groups, compare_slices);
    for (uint32_t i = 0; i < *n; i++)
        if (n_unique == 0 || !slice_equal(groups[n_unique - 1], groups[i]))
            groups[n_unique++] = groups[i];
    *n = n_unique;
    return groups;
}

/* Selects the groups to store with a login: all groups that a role, a rule or an eligibility refers to, and then other
 * groups up to the limit. This node makes the selection, and all nodes read it from the command. Returns false if the
 * referenced groups do not fit, because omitting one could bypass a deny rule. */
static bool choose_groups(const struct core_call *call, struct login *login)
{
    uint32_t n, n_named = 0;
    struct slice *groups = groups_of(call->state.login_facts.groups, &n);
    bool *named = mem_calloc(n, sizeof *named);
    store_groups_named(core_call_store(call), groups, n, named);
    for (uint32_t i = 0; i < n; i++)
        n_named += named[i];
    uint32_t others = n_named < LIMIT_LOGIN_GROUPS ? LIMIT_LOGIN_GROUPS - n_named : 0;
    login->n_groups = 0;
    for (uint32_t i = 0; i < n && login->n_groups < LIMIT_LOGIN_GROUPS; i++)
        if (named[i] || others > 0) {
            others -= !named[i];
            login->groups[login->n_groups++] = groups[i];
        }
    free(named);
    free(groups);
    return n_named <= LIMIT_LOGIN_GROUPS;
}

/* Selects the groups for a renewal: the login keeps its current groups, except for those that the person has left. */
static bool keep_groups(const struct core_call *call, struct login *login)
{
    struct login live_login;
    uint32_t n;
    if (!store_login(core_call_store(call), store_login_subject(core_call_store(call), login), login->key, &live_login))
        return false;
    struct slice *groups = groups_of(call->state.login_facts.groups, &n);
    login->n_groups = 0;
    for (uint32_t i = 0; i < live_login.n_groups; i++) {
        const struct slice *still = bsearch(&live_login.groups[i], groups, n, sizeof *groups, compare_slices);
        if (still != NULL)
            login->groups[login->n_groups++] = *still;
    }
    free(groups);
    return true;
}

/* Encodes the command again with a modified login. Both structs then refer to the new encoding. */
static void replace_login(struct core_call *call, struct command *command, struct login *login)
{
    struct buf value, encoded;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    buf_init(&encoded, LIMIT_COMMAND_BYTES);
    CHECK(lapse_is_ok(login_encode(login, &value)));
    command_set_object(command, buf_slice(&value));
    CHECK(lapse_is_ok(command_encode(command, &encoded)));
    buf_free(&call->write.command);
    call->write.command = encoded;
    buf_free(&value);
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), command)));
    CHECK(lapse_is_ok(login_decode(command_get_object(command), false, login, NULL)));
}

/* Selects the groups and encodes the command again with them. */
static lapse_result replace_groups(struct core_call *call, struct command *command, struct login *login)
{
    if (!choose_groups(call, login) && !(command->type == COMMAND_RENEW_LOGIN && keep_groups(call, login)))
        return lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot log in: you belong to more than %d groups that roles, rules or eligibilities refer "
                          "to. An operator can restrict the groups with only_groups in the issuer's document",
                          LIMIT_LOGIN_GROUPS);
    replace_login(call, command, login);
    return lapse_ok();
}

struct deny_search {
    const struct login *login;
    struct slice groups; /* Groups of the user, separated by spaces. */
    struct slice evaded; /* A denied pattern that matches one of `groups`, but none of the login's. */
};

static void match_denied_group(void *arg, struct slice pattern)
{
    struct deny_search *search = arg;
    const struct principal stored = {.groups = login_groups(search->login)};
    if (principal_is_in(pattern, &stored))
        return;
    for (struct slice rest = search->groups, group; search->evaded.len == 0 && scope_next(&rest, &group);)
        if (principal_matches(pattern, group))
            search->evaded = pattern;
}

/* Rejects a login that would evade a deny rule because it omits one of `groups`. */
static lapse_result check_deny_rules(struct core_call *call, const struct login *login, struct slice groups,
                                     const char *explanation)
{
    struct deny_search search = {.login = login, .groups = groups};
    if (groups.len > 0)
        store_each_denied_group(core_call_store(call), match_denied_group, &search);
    if (search.evaded.len == 0)
        return lapse_ok();
    return lapse_fail(
        &call->error, LAPSE_PERMISSION_DENIED,
        "login refused: a deny rule matches one of your groups, which a login cannot store because %s (%.*s)",
        explanation, (int)search.evaded.len, (const char *)search.evaded.data);
}

static void record_denied_group(void *has_denied_group, struct slice pattern)
{
    (void)pattern;
    *(bool *)has_denied_group = true;
}

/* Rejects a login whose groups may be incomplete without `missing_scope`, if any deny rule names a group. */
static lapse_result check_missing_scope(struct core_call *call, struct slice missing_scope)
{
    bool has_denied_group = false;
    if (missing_scope.len > 0)
        store_each_denied_group(core_call_store(call), record_denied_group, &has_denied_group);
    if (!has_denied_group)
        return lapse_ok();
    return lapse_fail(&call->error, LAPSE_PERMISSION_DENIED,
                      "login refused: a deny rule names a group, and the issuer did not confirm the scope %.*s. Log in "
                      "with the unchanged address, or ask the provider's administrator to add you to any group",
                      (int)missing_scope.len, (const char *)missing_scope.data);
}

static lapse_result finalize_groups(struct core_call *call, struct command *command, struct login *login)
{
    struct core_login_facts *facts = &call->state.login_facts;
    lapse_result result = facts->groups.len > 0 ? replace_groups(call, command, login) : lapse_ok();
    if (lapse_is_ok(result))
        result = check_deny_rules(call, login, facts->groups,
                                  "you have too many groups. An operator can restrict them with only_groups");
    if (lapse_is_ok(result))
        result =
            check_deny_rules(call, login, facts->invalid_groups,
                             "its name is too long or invalid. The provider's administrator must rename the group");
    if (lapse_is_ok(result))
        result = check_missing_scope(call, facts->missing_scope);
    facts->has_final_groups = lapse_is_ok(result);
    return result;
}

void handle_log_in(struct core_call *call)
{
    struct command command;
    struct login login;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    if (command.type != COMMAND_LOG_OUT)
        CHECK(lapse_is_ok(login_decode(command_get_object(&command), false, &login, NULL)));
    if (command.type == COMMAND_LOG_IN && store_level(core_call_store(call)) < LEVEL_SEVENTH) {
        login.origin = LOGIN_ORIGIN_UNSPECIFIED;
        replace_login(call, &command, &login);
    }
    if (command.type != COMMAND_LOG_OUT && !lapse_is_ok(finalize_groups(call, &command, &login)))
        handle_log_in_refused(call);
    else if (command.type == COMMAND_LOG_IN)
        begin_login(call, &login);
    else
        core_call_write_as(call, (struct slice){0});
}

/* Handles a login that was refused. `lapse why` finds the refusal by the claimed name, and the log shows the
 * account. */
void handle_log_in_refused(struct core_call *call)
{
    struct command command;
    struct login login;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    if (command.type == COMMAND_LOG_IN && call->error.code == LAPSE_PERMISSION_DENIED) {
        CHECK(lapse_is_ok(login_decode(command_get_object(&command), false, &login, NULL)));
        CHECK(slice_to_cstr(login.subject, call->principal, sizeof call->principal));
        log_warn("login refused", LOG_SLICE("principal", login.subject), LOG_SLICE("issuer", login.issuer),
                 LOG_SLICE("account", login.issuer_subject), LOG_STR("reason", call->error.message));
    }
    core_call_respond(call);
}

/* Responds to a committed command with the login as stored, which includes its expiry. */
void handle_log_in_written(struct core_call *call, const struct store_outcome *outcome)
{
    (void)outcome;
    char name[LOGIN_NAME_SIZE];
    struct command command;
    struct login login;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    if (command.type == COMMAND_LOG_OUT) {
        core_call_respond(call);
        return;
    }
    CHECK(lapse_is_ok(login_decode(command_get_object(&command), false, &login, NULL)));
    struct slice subject = store_login_subject(core_call_store(call), &login);
    respond_with(call, store_object(core_call_store(call), OBJECT_LOGIN, login_name(subject, login.key, name)));
}

/* --- Testing an issuer -------------------------------------------------------------------------------------------- */

void handlers_on_try_issuer(struct handlers *handlers, core_issuer_trial trial, void *arg)
{
    handlers->try_issuer = trial;
    handlers->try_issuer_arg = arg;
}

static void respond_to_trial(struct core_call *call, bool login, const char *fault)
{
    lapse_v1_TryIssuerResponse message = {.node_id = call->context->config.node_id, .login = login};
    (void)snprintf(message.error, sizeof message.error, "%s", fault);
    core_call_finish(call, proto_encode(lapse_v1_TryIssuerResponse_fields, &message, &call->response));
}

void core_issuer_tried(struct core_call *call, const char *fault)
{
    respond_to_trial(call, true, fault);
}

/* Returns whether an issuer of this name exists with a different URL. A node finds the client secret by the issuer's
 * name, so testing a changed URL would send the secret to that address without leaving an audit record. */
static bool has_another_url(const struct store *store, const struct issuer *issuer)
{
    struct issuer *installed;
    const struct object *object = store_object(store, OBJECT_ISSUER, issuer->name);
    if (object == NULL)
        return false;
    CHECK(lapse_is_ok(issuer_decode(object->value, &installed, NULL)));
    bool another = !slice_equal(installed->url, issuer->url);
    issuer_free(installed);
    return another;
}

void handle_try_issuer(struct core_call *call)
{
    struct handlers *handlers = call->handlers;
    struct issuer *issuer = NULL;
    lapse_result result = issuer_decode(call->state.issuer, &issuer, &call->error);
    if (!lapse_is_ok(result))
        core_call_respond(call);
    else if (handlers->try_issuer == NULL)
        respond_to_trial(call, false, "");
    else if (has_another_url(core_call_store(call), issuer))
        respond_to_trial(
            call, true,
            "not tested: an issuer with this name already exists with a different url and may have a client "
            "secret. Use a different name");
    else
        handlers->try_issuer(handlers->try_issuer_arg, issuer, call);
    issuer_free(issuer);
}
