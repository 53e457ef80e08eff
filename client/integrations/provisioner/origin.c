#include "client/integrations/provisioner/origin.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/minmax.h"
#include "client/point/point.h"
#include "client/rpc.h"

#define REQUEST_TIMEOUT_MS 2000
#define PAGE 1000
#define DESCRIPTION_PREFIX "role %s of "
#define UNLISTED_PREFIX "possible "

static bool action_has_role(const struct provisioner_database *database, const char *action, const char *role)
{
    for (uint32_t i = 0; i < database->n_roles; i++)
        if (strcmp(database->roles[i].name, role) == 0 && strcmp(database->roles[i].action, action) == 0)
            return true;
    return false;
}

static bool grant_allowed_role(const struct provisioner_database *database, const struct lapse_grant *grant,
                               const struct server_access *found)
{
    if (grant->activated_ms == 0 || grant->activated_ms >= found->began_before_ms ||
        !resource_covers(slice_str(grant->resource), slice_str(database->resource)))
        return false;
    for (size_t i = 0; i < grant->n_actions; i++)
        if (action_has_role(database, grant->actions[i], found->role))
            return true;
    return false;
}

/* Calls `each` for the grants of `subject` until it returns false. `subject` NULL: all grants that the point may
 * read. */
static lapse_result list_grants(const struct origin *origin, const char *subject,
                                bool (*each)(void *arg, const struct lapse_grant *grant), void *arg,
                                struct lapse_error *error)
{
    char *token = NULL;
    lapse_result result = lapse_ok();
    for (bool has_more = true; has_more;) {
        const struct lapse_list_args args = {.filter = {.subject = subject}, .page_size = PAGE, .page_token = token};
        struct lapse_grant_list list;
        result = lapse_list(origin->client, &args, REQUEST_TIMEOUT_MS, &list, error);
        if (!lapse_is_ok(result))
            break;
        for (size_t i = 0; i < list.n_grants && has_more; i++)
            has_more = each(arg, &list.grants[i]);
        free(token);
        token = mem_strdup(list.next_page_token);
        has_more = has_more && *token != '\0';
        lapse_grant_list_free(&list);
    }
    free(token);
    return result;
}

struct origin_search {
    const struct origin *origin;
    const struct provisioner_database *database;
    const struct server_access *role;
    bool is_found;
};

static bool skip_unrelated_grant(void *arg, const struct lapse_grant *grant)
{
    struct origin_search *search = arg;
    search->is_found = (!search->origin->only_active || grant->state == LAPSE_STATE_ACTIVE) &&
                       grant_allowed_role(search->database, grant, search->role);
    return !search->is_found;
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
    struct origin_search search = {origin, database, found, false};
    lapse_result result = lapse_ok();
    if (provisioner_subject_of(database, found->account, subject)) {
        result = open_client(origin, error);
        if (lapse_is_ok(result))
            result = list_grants(origin, subject, skip_unrelated_grant, &search, error);
    }
    if (lapse_is_ok(result))
        *is_a_grant = search.is_found;
    return result;
}

bool origin_describe(const struct server_access *access, bool is_unlisted,
                     char description[LIMIT_SESSION_DESCRIPTION + 1])
{
    return snprintf(description, LIMIT_SESSION_DESCRIPTION + 1, "%s" DESCRIPTION_PREFIX "%s",
                    is_unlisted ? UNLISTED_PREFIX : "", access->role, access->account) <= LIMIT_SESSION_DESCRIPTION;
}

/* Reads the role, the account and `is_ours` from a session's description. Returns false if the database does not have
 * the role. */
static bool parse_description(const struct provisioner_database *database, const char *description,
                              struct server_access *access)
{
    char prefix[sizeof DESCRIPTION_PREFIX + sizeof access->role];
    access->is_ours = strncmp(description, UNLISTED_PREFIX, strlen(UNLISTED_PREFIX)) != 0;
    description += access->is_ours ? 0 : strlen(UNLISTED_PREFIX);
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
        result = lapse_list_exposures(origin->client, &args, REQUEST_TIMEOUT_MS, &list, error);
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

/* The grants of a widened exposure (docs/design/exposures.md#windows). */
struct window {
    uint64_t after_revision; /* 0 if the exposure may concern any grant. */
    int64_t until_ms;
};

static struct window window_of(const struct lapse_exposure *exposure)
{
    return (struct window){exposure->grants_dropped ? 0 : exposure->after_revision,
                           exposure->until_ms == 0 ? INT64_MAX : exposure->until_ms};
}

static bool is_in_window(const struct lapse_grant *grant, struct window window)
{
    return (grant->access_started_ms != 0 ? grant->access_started_ms : grant->activated_ms) <= window.until_ms &&
           (grant->ended_revision == 0 || grant->ended_revision > window.after_revision);
}

struct unverified_search {
    const struct origin *origin;
    const struct provisioner_database *database;
    server_access_cb each;
    void *arg;
    lapse_result result;
    struct lapse_error *error;
    struct window window; /* Includes the windows of all widened exposures. `until_ms` is 0 if there are none. */
};

/* Visits the roles that an earlier provisioner process may have given for this grant. `id` is "" if the exposure does
 * not name the grant. */
static void visit_roles_of(const struct unverified_search *search, const struct lapse_grant *grant, const char *id)
{
    const struct provisioner_database *database = search->database;
    struct server_access access = {.began_before_ms = INT64_MAX};
    struct lapse_error ignored;
    if (!lapse_is_ok(provisioner_account_of(database, grant->subject, access.account, &ignored)))
        return;
    (void)snprintf(access.subject, sizeof access.subject, "%s", grant->subject);
    (void)snprintf(access.grant, sizeof access.grant, "%s", id);
    if (*id != '\0' && grant->state == LAPSE_STATE_ACTIVE)
        access.move = MOVE_UNLESS_REVOKED;
    else if (*id != '\0' && (grant->state == LAPSE_STATE_EXPIRED || grant->state == LAPSE_STATE_COMPLETED))
        access.move = MOVE_ALLOWED;
    for (uint32_t i = 0; i < database->n_roles; i++) {
        memcpy(access.role, database->roles[i].name, sizeof access.role);
        if (grant_allowed_role(database, grant, &access))
            search->each(search->arg, &access);
    }
}

static bool visit_if_in_window(void *arg, const struct lapse_grant *grant)
{
    const struct unverified_search *search = arg;
    if (search->window.after_revision == 0 || is_in_window(grant, search->window))
        visit_roles_of(search, grant, search->window.after_revision == 0 ? "" : grant->id);
    return true;
}

static void visit_listed_grant(struct unverified_search *search, const char *id)
{
    struct lapse_grant_view view;
    lapse_result result = lapse_get(search->origin->client, &(struct lapse_get_args){.grant_id = id},
                                    REQUEST_TIMEOUT_MS, &view, search->error);
    /* The exposure may name a grant for a resource that this principal no longer guards. */
    if (result.code != LAPSE_NOT_FOUND && result.code != LAPSE_PERMISSION_DENIED)
        search->result = result;
    if (!lapse_is_ok(result))
        return;
    visit_roles_of(search, &view.grant, id);
    lapse_grant_view_free(&view);
}

static void visit_session(const struct unverified_search *search, const struct lapse_exposure *exposure)
{
    struct server_access access = {.deadline_ms = 0};
    if (!parse_description(search->database, exposure->session.description, &access))
        return;
    if (!access.is_ours) {
        (void)snprintf(access.subject, sizeof access.subject, "%s", exposure->session.subject);
        (void)snprintf(access.grant, sizeof access.grant, "%s",
                       exposure->n_grants == 1 ? exposure->grants[0].grant_id : "");
    }
    search->each(search->arg, &access);
}

static void visit_unverified(void *arg, const struct lapse_exposure *exposure)
{
    struct unverified_search *search = arg;
    if (exposure->kind == LAPSE_EXPOSURE_SESSION && exposure->revision != 0 && !exposure->session.abandoned)
        visit_session(search, exposure);
    if (exposure->kind != LAPSE_EXPOSURE_ABSENT)
        return;
    if (exposure->widened) {
        search->window.after_revision = min_u64(search->window.after_revision, window_of(exposure).after_revision);
        search->window.until_ms = max_i64(search->window.until_ms, window_of(exposure).until_ms);
    }
    for (size_t i = 0; i < exposure->n_grants && lapse_is_ok(search->result); i++)
        visit_listed_grant(search, exposure->grants[i].grant_id);
}

lapse_result origin_list_unverified(struct origin *origin, const struct provisioner_database *database,
                                    server_access_cb each, void *arg, struct lapse_error *error)
{
    struct unverified_search search = {origin, database, each, arg, lapse_ok(), error, {UINT64_MAX, 0}};
    lapse_result result = list_exposures(origin, database, visit_unverified, &search, error);
    if (lapse_is_ok(result))
        result = search.result;
    /* A filter by resource would omit the grants for subtrees that contain the database. */
    return lapse_is_ok(result) && search.window.until_ms != 0
               ? list_grants(origin, NULL, visit_if_in_window, &search, error)
               : result;
}

static void note_if_incomplete(void *id, const struct lapse_exposure *exposure)
{
    if (exposure->grants_dropped)
        *(uint64_t *)id = exposure->id;
}

lapse_result origin_find_incomplete_exposure(struct origin *origin, const struct provisioner_database *database,
                                             uint64_t *id, struct lapse_error *error)
{
    uint64_t found = 0;
    lapse_result result = list_exposures(origin, database, note_if_incomplete, &found, error);
    if (lapse_is_ok(result))
        *id = found;
    return result;
}

struct origin_exposed {
    SLIST_ENTRY(origin_exposed) entry;
    char subject[LIMIT_SUBJECT + 1]; /* "" if the exposure may concern any subject. */
    char grant[GRANT_ID_TEXT_SIZE];  /* ORIGIN_UNKNOWN_GRANT if the exposure is widened. */
    struct window window;
    bool is_absence;
};

static void add_exposed(struct origin *origin, const struct lapse_exposure *exposure, const char *subject,
                        const char *grant)
{
    struct origin_exposed *exposed = mem_calloc(1, sizeof *exposed);
    (void)snprintf(exposed->subject, sizeof exposed->subject, "%s", subject);
    (void)snprintf(exposed->grant, sizeof exposed->grant, "%s", grant);
    exposed->window = window_of(exposure);
    exposed->is_absence = exposure->kind == LAPSE_EXPOSURE_ABSENT;
    SLIST_INSERT_HEAD(&origin->exposed, exposed, entry);
}

static void add_exposed_grants(void *origin, const struct lapse_exposure *exposure)
{
    if (exposure->widened)
        add_exposed(origin, exposure, exposure->session.subject, ORIGIN_UNKNOWN_GRANT);
    for (size_t i = 0; i < exposure->n_grants; i++)
        if (*exposure->grants[i].subject != '\0')
            add_exposed(origin, exposure, exposure->grants[i].subject, exposure->grants[i].grant_id);
}

/* Returns false if the cluster did not respond. */
static bool load_exposed(struct origin *origin, const struct provisioner_database *database)
{
    struct lapse_error ignored;
    if (origin->listing == ORIGIN_NOT_LISTED)
        origin->listing = lapse_is_ok(list_exposures(origin, database, add_exposed_grants, origin, &ignored))
                              ? ORIGIN_LISTED
                              : ORIGIN_LISTING_FAILED;
    return origin->listing == ORIGIN_LISTED;
}

static bool may_concern(const struct origin_exposed *exposed, const char *subject)
{
    return exposed->subject[0] == '\0' || strcmp(exposed->subject, subject) == 0;
}

bool origin_has_absence(struct origin *origin, const struct provisioner_database *database, const char *subject)
{
    const struct origin_exposed *exposed;
    if (!load_exposed(origin, database))
        return false;
    SLIST_FOREACH (exposed, &origin->exposed, entry)
        if (exposed->is_absence && may_concern(exposed, subject))
            return true;
    return false;
}

struct exposed_search {
    const struct provisioner_database *database;
    struct server_access access;
    struct window window;
    origin_grant_cb each;
    void *arg;
};

static bool visit_if_exposed(void *arg, const struct lapse_grant *grant)
{
    const struct exposed_search *search = arg;
    if (is_in_window(grant, search->window) && grant_allowed_role(search->database, grant, &search->access))
        search->each(search->arg, grant->id);
    return true;
}

bool origin_list_exposed_grants(struct origin *origin, const struct provisioner_database *database, const char *subject,
                                const struct server_access *access, origin_grant_cb each, void *arg)
{
    struct exposed_search search = {database, *access, .each = each, .arg = arg};
    struct lapse_error ignored;
    search.access.began_before_ms = INT64_MAX;
    for (const struct origin_exposed *exposed = load_exposed(origin, database) ? SLIST_FIRST(&origin->exposed) : NULL;
         exposed != NULL && origin->listing == ORIGIN_LISTED; exposed = SLIST_NEXT(exposed, entry)) {
        if (!may_concern(exposed, subject))
            continue;
        search.window = exposed->window;
        if (search.window.after_revision == 0)
            each(arg, exposed->grant);
        else if (!lapse_is_ok(list_grants(origin, subject, visit_if_exposed, &search, &ignored)))
            origin->listing = ORIGIN_LISTING_FAILED;
    }
    return origin->listing == ORIGIN_LISTED;
}

void origin_close(struct origin *origin)
{
    struct origin_exposed *exposed;
    while ((exposed = SLIST_FIRST(&origin->exposed)) != NULL) {
        SLIST_REMOVE_HEAD(&origin->exposed, entry);
        free(exposed);
    }
    origin->listing = ORIGIN_NOT_LISTED;
    lapse_client_free(origin->client);
    origin->client = NULL;
}
