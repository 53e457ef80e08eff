#include "client/provisioner/origin.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/include/lapse.h"
#include "client/point/point.h"

#define ASK_MS 2000
#define PAGE 1000
#define DESCRIPTION_PREFIX "role %s of "

static bool stands_for(const struct provisioner_database *database, const char *action, const char *role)
{
    for (uint32_t i = 0; i < database->n_roles; i++)
        if (strcmp(database->roles[i].name, role) == 0 && strcmp(database->roles[i].action, action) == 0)
            return true;
    return false;
}

static bool allowed(const struct provisioner_database *database, const struct lapse_grant *grant,
                    const struct server_access *found)
{
    if (grant->activated_ms == 0 || grant->activated_ms >= found->began_before_ms ||
        !resource_covers(slice_str(grant->resource), slice_str(database->resource)))
        return false;
    for (size_t i = 0; i < grant->n_actions; i++)
        if (stands_for(database, grant->actions[i], found->role))
            return true;
    return false;
}

/* All grants of the subject, until one is found. */
static lapse_result look_through(const struct origin *origin, const struct provisioner_database *database,
                                 const char *subject, const struct server_access *at, bool *is_a_grant,
                                 struct lapse_error *error)
{
    char *token = NULL;
    lapse_result result = lapse_ok();
    bool found = false, more = true;
    while (more && !found && lapse_is_ok(result)) {
        const struct lapse_list_args args = {.filter = {.subject = subject}, .page_size = PAGE, .page_token = token};
        struct lapse_grant_list list;
        result = lapse_list(origin->client, &args, ASK_MS, &list, error);
        if (!lapse_is_ok(result))
            break;
        for (size_t i = 0; i < list.n_grants && !found; i++)
            found = (!origin->only_active || list.grants[i].state == LAPSE_STATE_ACTIVE) &&
                    allowed(database, &list.grants[i], at);
        free(token);
        token = mem_strdup(list.next_page_token);
        more = *token != '\0';
        lapse_grant_list_free(&list);
    }
    free(token);
    if (lapse_is_ok(result))
        *is_a_grant = found;
    return result;
}

static lapse_result open_client(struct origin *origin, struct lapse_error *error)
{
    const struct lapse_client_options options = point_client_options(origin->point);
    return origin->client == NULL ? lapse_client_new(&options, &origin->client, error) : lapse_ok();
}

lapse_result origin_is_a_grant(struct origin *origin, const struct provisioner_database *database,
                               const struct server_access *found, bool *is_a_grant, struct lapse_error *error)
{
    char subject[LIMIT_SUBJECT + 1];
    lapse_result result = lapse_ok();
    if (!provisioner_subject_of(database, found->account, subject)) {
        *is_a_grant = false;
        return result;
    }
    result = open_client(origin, error);
    return lapse_is_ok(result) ? look_through(origin, database, subject, found, is_a_grant, error) : result;
}

bool origin_describe(const struct server_access *access, char description[LIMIT_SESSION_DESCRIPTION + 1])
{
    return snprintf(description, LIMIT_SESSION_DESCRIPTION + 1, DESCRIPTION_PREFIX "%s", access->role,
                    access->account) <= LIMIT_SESSION_DESCRIPTION;
}

/* Reads the role and the account from a session's description. Returns false if the database does not have the role. */
static bool parse_description(const struct provisioner_database *database, const char *description,
                              struct server_access *access)
{
    char prefix[sizeof DESCRIPTION_PREFIX + sizeof access->role];
    for (uint32_t i = 0; i < database->n_roles; i++) {
        memcpy(access->role, database->roles[i].name, sizeof access->role);
        const size_t len = (size_t)snprintf(prefix, sizeof prefix, DESCRIPTION_PREFIX, access->role);
        if (strncmp(description, prefix, len) == 0)
            return slice_to_cstr(slice_str(description + len), access->account, sizeof access->account);
    }
    return false;
}

static lapse_result list_exposures(struct origin *origin, const struct provisioner_database *database,
                                   void (*each)(void *arg, const struct lapse_exposure *exposure), void *arg,
                                   struct lapse_error *error)
{
    char *token = NULL;
    lapse_result result = open_client(origin, error);
    while (lapse_is_ok(result) && (token == NULL || *token != '\0')) {
        const struct lapse_list_exposures_args args = {
            .selector = {.resource = database->resource}, .page_size = PAGE, .page_token = token};
        struct lapse_exposure_list list;
        result = lapse_list_exposures(origin->client, &args, ASK_MS, &list, error);
        if (!lapse_is_ok(result))
            break;
        for (size_t i = 0; i < list.n_exposures; i++)
            each(arg, &list.exposures[i]);
        free(token);
        token = mem_strdup(list.next_page_token);
        lapse_exposure_list_free(&list);
    }
    free(token);
    return result;
}

struct unverified_search {
    const struct origin *origin;
    const struct provisioner_database *database;
    server_access_cb each;
    void *arg;
    lapse_result result;
    struct lapse_error *error;
};

/* Visits the roles that an absent instance may have given for this grant. */
static void visit_roles_of(struct unverified_search *search, const struct lapse_exposed_grant *exposed)
{
    const struct provisioner_database *database = search->database;
    struct server_access access = {.began_before_ms = INT64_MAX};
    struct lapse_grant_view view;
    struct lapse_error ignored;
    if (!lapse_is_ok(provisioner_account_of(database, exposed->subject, access.account, &ignored)))
        return;
    lapse_result result = lapse_get(search->origin->client, &(struct lapse_get_args){.grant_id = exposed->grant_id},
                                    ASK_MS, &view, search->error);
    /* The exposure may name a grant for a resource that this principal no longer guards. */
    if (result.code != LAPSE_NOT_FOUND && result.code != LAPSE_PERMISSION_DENIED)
        search->result = result;
    if (!lapse_is_ok(result))
        return;
    for (uint32_t i = 0; i < database->n_roles; i++) {
        memcpy(access.role, database->roles[i].name, sizeof access.role);
        if (allowed(database, &view.grant, &access))
            search->each(search->arg, &access);
    }
    lapse_grant_view_free(&view);
}

static void visit_unverified(void *arg, const struct lapse_exposure *exposure)
{
    struct unverified_search *search = arg;
    struct server_access access = {.is_ours = true};
    if (exposure->kind == LAPSE_EXPOSURE_SESSION && exposure->revision != 0 && !exposure->session.abandoned &&
        parse_description(search->database, exposure->session.description, &access))
        search->each(search->arg, &access);
    /* A program can refuse an account only when it gives the role, so a role that it does not list must stay untouched. */
    if (exposure->kind != LAPSE_EXPOSURE_ABSENT || search->database->kind == PROVISIONER_EXEC)
        return;
    for (size_t i = 0; i < exposure->n_grants && lapse_is_ok(search->result); i++)
        visit_roles_of(search, &exposure->grants[i]);
}

lapse_result origin_list_unverified(struct origin *origin, const struct provisioner_database *database,
                                    server_access_cb each, void *arg, struct lapse_error *error)
{
    struct unverified_search search = {origin, database, each, arg, lapse_ok(), error};
    lapse_result result = list_exposures(origin, database, visit_unverified, &search, error);
    return lapse_is_ok(result) ? search.result : result;
}

struct grant_search {
    const char *subject;
    char grant[GRANT_ID_TEXT_SIZE];
    bool is_ambiguous;
};

static void visit_exposed_grants(void *arg, const struct lapse_exposure *exposure)
{
    struct grant_search *search = arg;
    const char *subject = exposure->session.subject;
    search->is_ambiguous |= exposure->widened && (*subject == '\0' || strcmp(subject, search->subject) == 0);
    for (size_t i = 0; i < exposure->n_grants; i++) {
        const struct lapse_exposed_grant *exposed = &exposure->grants[i];
        if (strcmp(exposed->subject, search->subject) != 0)
            continue;
        search->is_ambiguous |= search->grant[0] != '\0' && strcmp(search->grant, exposed->grant_id) != 0;
        (void)snprintf(search->grant, sizeof search->grant, "%s", exposed->grant_id);
    }
}

lapse_result origin_find_exposed_grant(struct origin *origin, const struct provisioner_database *database,
                                       const char *subject, char grant[GRANT_ID_TEXT_SIZE], struct lapse_error *error)
{
    struct grant_search search = {.subject = subject};
    lapse_result result = list_exposures(origin, database, visit_exposed_grants, &search, error);
    strcpy(grant, search.is_ambiguous || search.grant[0] == '\0' ? ORIGIN_UNKNOWN_GRANT : search.grant);
    return result;
}

void origin_close(struct origin *origin)
{
    lapse_client_free(origin->client);
    origin->client = NULL;
}
