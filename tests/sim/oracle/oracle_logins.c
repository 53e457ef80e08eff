/* Checks what a login permits, and until when (docs/design/identity.md#logins).
 *
 *    LOGGED_IN --> valid, with the groups of its latest LOG_IN or RENEW_LOGIN --LOCKED, expiry, restore--> invalid
 *
 * Groups are taken from the commands and not from the events, so that they reflect the issuer's claims rather than the
 * store's interpretation. */
#include <inttypes.h>

#include "base/check.h"
#include "tests/sim/oracle/oracle_governance.h"
#include "tests/sim/workload/workload_logins.h"

#define G "logins"

struct seen_login *login_find(const struct governance_model *model, struct slice key)
{
    for (uint32_t i = model->n_logins; i-- > 0;) {
        if (slice_equal(slice_of(model->logins[i].key, LOGIN_KEY_BYTES), key)) {
            return &model->logins[i];
        }
    }
    return NULL;
}

/* Returns whether the login is valid at `time_ms`, immediately after `revision`. */
static bool is_login_valid(const struct seen_login *login, uint64_t revision, int64_t time_ms)
{
    return (login->ended == 0 || login->ended > revision) && time_ms < login->until_ms;
}

bool login_of_token_has_ended(const struct governance_model *model, const struct governed_grant_seen *grant,
                              uint64_t revision, int64_t time_ms)
{
    return grant->is_token_of_login &&
           !is_login_valid(login_find(model, slice_of(grant->token_login, LOGIN_KEY_BYTES)), revision, time_ms);
}

/* --- The history -------------------------------------------------------------------------------------------------- */

static void record_login(struct governance_model *model, const struct store_event *event)
{
    struct login login;
    lapse_result decoded = login_decode(event->object->value, true, &login, NULL);
    CHECK(lapse_is_ok(decoded));
    struct seen_login *seen = login_find(model, login.key);
    account_login(model, &login, event->revision);
    if (event->type == STORE_EVENT_LOGGED_IN) {
        if (seen != NULL || governed_lock(model, event->revision, event->time_ms, login.subject, (struct slice){0})) {
            sim_fail(model->sim, G, "the login at revision %" PRIu64 " belongs to a locked user, or reuses a key",
                     event->revision);
        }
        model->logins = model_grown(model->logins, model->n_logins, &model->logins_max, sizeof(*model->logins));
        seen = &model->logins[model->n_logins++];
        *seen = (struct seen_login){.until_ms = login.until_ms};
        CHECK(slice_to_cstr(login.subject, seen->subject, sizeof(seen->subject)));
        memcpy(seen->key, login.key.data, sizeof(seen->key));
        model->counts.logins++;
    } else if (seen == NULL || !is_login_valid(seen, event->revision, event->time_ms) ||
               login.until_ms != seen->until_ms) {
        sim_fail(model->sim, G, "revision %" PRIu64 " renews a login that has ended, or changes its expiry",
                 event->revision);
    }
}

void login_event(struct governance_model *model, const struct store_event *event)
{
    if (event->type == STORE_EVENT_LOGGED_IN || event->type == STORE_EVENT_LOGIN_RENEWED) {
        record_login(model, event);
    } else if (event->type == STORE_EVENT_ISSUER_PUT || event->type == STORE_EVENT_ISSUER_REMOVED) {
        model->issuers = event->type == STORE_EVENT_ISSUER_PUT; /* The workload has only one issuer. */
    }
}

void login_lock_event(struct governance_model *model, const struct store_event *event, const struct lock *lock)
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    for (uint32_t i = 0; event->type == STORE_EVENT_LOCKED && i < model->n_logins; i++) {
        struct seen_login *seen = &model->logins[i];
        slice_to_hex(slice_of(seen->key, sizeof(seen->key)), hex);
        if (slice_equal(lock->target, slice_str(hex))) {
            seen->ended = event->revision;
            model->counts.logouts++;
        }
    }
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

static void record_groups(struct governance_model *model, const struct command *command)
{
    struct login login;
    lapse_result decoded = login_decode(command_get_object(command), false, &login, NULL);
    CHECK(lapse_is_ok(decoded));
    struct seen_login *seen = login_find(model, login.key);
    seen->in_group = false;
    for (uint32_t i = 0; i < login.n_groups; i++) {
        seen->in_group = seen->in_group || slice_equal(login.groups[i], slice_str(SIM_GROUP));
    }
}

/* Returns whether the principal is in the group through the login with this key, or through any login if `key` is
 * empty. */
static bool is_in_group(const struct governance_model *model, struct slice principal, struct slice key, int64_t time_ms)
{
    for (uint32_t i = 0; i < model->n_logins; i++) {
        const struct seen_login *seen = &model->logins[i];
        bool own = slice_equal(slice_str(seen->subject), principal) &&
                   (key.len == 0 || slice_equal(slice_of(seen->key, sizeof(seen->key)), key));
        if (own && seen->in_group && is_login_valid(seen, model->applied, time_ms)) {
            return true;
        }
    }
    return false;
}

bool login_is_unseen(const struct governance_model *model, const struct grant *grant)
{
    bool unseen = model->issuers > 0 && grant_id_is_zero(grant->extends) &&
                  slice_starts_with(grant->subject, slice_str("user:")) &&
                  !slice_equal(grant->subject, slice_str("user:operator")) && /* The operator registers certificates. */
                  !slice_equal(grant->subject, grant->requester);
    for (uint32_t i = 0; i < model->n_logins && unseen; i++) {
        unseen = !slice_equal(slice_str(model->logins[i].subject), grant->subject);
    }
    return unseen;
}

bool login_in_group(const struct governance_model *model, struct slice principal, int64_t time_ms)
{
    return is_in_group(model, principal, (struct slice){0}, time_ms);
}

void login_applied(struct governance_model *model, const struct command *command, const struct store *store)
{
    const struct seen_login *seen = command->login.len == 0 ? NULL : login_find(model, command->login);
    int64_t time_ms = store_time_ms(store);
    if (command->login.len > 0) {
        model->counts.by_login++;
        if (seen == NULL || !slice_equal(slice_str(seen->subject), command->principal) ||
            !is_login_valid(seen, model->applied, time_ms)) {
            sim_fail(model->sim, G, "a command (type %d) by an ended login takes effect", command->type);
        }
    }
    /* Check the users who have their permission only through their group. */
    bool decides = command->type == COMMAND_APPROVE || command->type == COMMAND_DENY;
    if (decides && slice_starts_with(command->principal, slice_str(SIM_GROUP_MEMBERS))) {
        model->counts.by_group++;
        if (!is_in_group(model, command->principal, command->login, time_ms)) {
            sim_fail(model->sim, G, "%.*s decides by a group that they have left", (int)command->principal.len,
                     (const char *)command->principal.data);
        }
    }
    if (command->type == COMMAND_LOG_IN || command->type == COMMAND_RENEW_LOGIN) {
        record_groups(model, command);
    }
}

/* --- Checks of the nodes' stores ---------------------------------------------------------------------------------- */

void login_check_roles(struct governance_model *model, uint32_t place, const struct store *store)
{
    bool bound = store_roles_bound(store, slice_str(SIM_GROUP)) != 0;
    uint32_t from = model->n_logins > 64 ? model->n_logins - 64 : 0;
    for (uint32_t i = from; i < model->n_logins && store_revision(store) == model->applied; i++) {
        const struct seen_login *seen = &model->logins[i];
        struct slice subject = slice_str(seen->subject), none = {0};
        if (!slice_starts_with(subject, slice_str(SIM_GROUP_MEMBERS))) {
            continue;
        }
        bool has = bound && seen->in_group && is_login_valid(seen, store_revision(store), store_time_ms(store)) &&
                   governed_lock(model, store_revision(store), store_time_ms(store), subject, none) == NULL;
        struct slice key = slice_of(seen->key, sizeof(seen->key));
        if ((store_roles_of_login(store, subject, key) != 0) != has) {
            sim_fail(model->sim, G, "node %u %s a role by the group of a login of %s", place + 1,
                     has ? "doesn't give" : "gives", seen->subject);
        }
    }
}

void login_allowed(struct governance_model *model, const struct store *store, struct slice key, int64_t time_ms)
{
    const struct seen_login *seen = key.len == 0 ? NULL : login_find(model, key);
    if (seen != NULL && time_ms < seen->until_ms && !is_login_valid(seen, store_revision(store), time_ms)) {
        sim_fail(model->sim, G, "a check allows a request with the key of an ended login");
    }
}
