/* The first of these sources that names a person determines who is responsible:
 *
 *   task, parent, extended grant or token    the cluster's own record
 *   the requester's login                    the issuer's document, which an operator wrote, and the issuer's token
 *   the request                              the requester's choice, so the rule must list the person
 *   the requester, if it is a person
 *   the rule                                 policy_fill_responsible()
 *
 * A workload therefore cannot replace its responsible person by naming another. */
#include "store/identity/responsible.h"

#include "store/lookup/account_lookup.h"
#include "store/lookup/groups.h"
#include "store/lookup/lock_lookup.h"
#include "store/tasks/tasks.h"

/* Returns the person responsible for a grant that derives from a grant or task of `holder`. If a workload derives a
 * grant from a person's grant, that person is responsible for it. */
static struct slice passed_on(struct slice responsible, struct slice holder, const struct grant *terms)
{
    return responsible.len == 0 && principal_is_person(holder) && !principal_is_person(terms->subject) ? holder
                                                                                                       : responsible;
}

static struct slice find_inherited(const struct apply *apply, const struct grant *terms, uint32_t parent)
{
    const struct store *store = apply->store;
    const uint32_t sources[] = {parent, grant_id_is_zero(terms->extends) ? 0 : slot_find(store, terms->extends),
                                apply->token_slot};
    struct slice person = {0};
    struct task task;
    if (tasks_find(store, terms->task_id, &task))
        person = passed_on(task.responsible, task.agent, terms);
    for (size_t i = 0; i < ARRAY_LEN(sources) && person.len == 0; i++)
        if (sources[i] != 0)
            person = passed_on(slot_responsible(store, sources[i]),
                               store_string(store, store_record(store, sources[i])->subject), terms);
    return person;
}

static lapse_result check_present(struct apply *apply, struct slice person)
{
    if (locks_of_principal(apply->store, person, apply->now_ms) == NULL)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "the responsible person %.*s is locked or disabled; ask an operator", TRUNCATED(person));
}

lapse_result responsible_propose(struct apply *apply, struct grant *terms, uint32_t parent)
{
    const struct store *store = apply->store;
    const struct slice requester = apply->command->principal, requested = terms->responsible;
    struct slice by_login = {0};
    struct login login;
    if (!principal_is_person(requester) && store_login_of_caller(store, requester, apply->command->login, &login)) {
        memcpy(terms->claims, login.claims, sizeof terms->claims);
        terms->n_claims = login.n_claims;
        by_login = login.responsible;
    } else if (apply->token_slot != 0) {
        /* Use the claims of the grant whose token was presented, because that grant's requester holds the token. */
        struct grant token_grant;
        slot_read_shared(store, apply->token_slot, &token_grant);
        memcpy(terms->claims, token_grant.claims, token_grant.n_claims * sizeof token_grant.claims[0]);
        terms->n_claims = token_grant.n_claims;
    }

    policy_propose_responsible(terms, requester, find_inherited(apply, terms, parent), by_login);
    if (terms->responsible.len > 0)
        terms->responsible = accounts_person(store, terms->responsible);

    if (requested.len > 0 && principal_is_person(requester) && principal_is_person(terms->subject))
        return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT,
                          "only a workload's grant can have a responsible person; omit responsible");
    if (requested.len > 0 && !accounts_same(store, requested, terms->responsible))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "the responsible person is %.*s, and the request cannot name another user; omit responsible",
                          TRUNCATED(terms->responsible));
    /* The login's responsible person must not be locked, even if the grant inherits a different responsible person. */
    return check_present(apply, by_login);
}

/* Returns true if the name belongs to a known person who could inspect and revoke the grant. Matching a name prefix
 * that has a role is not sufficient, because a prefix also matches names that belong to no real person. */
static bool can_be_responsible(const struct store *store, struct slice person)
{
    struct account account;
    struct login login_buf;
    if (roles_bound(&store->roles, person) != 0)
        return true;
    if (!store_account_of(store, person, &account))
        return false;
    const struct groups groups = groups_not_left(store, person, &login_buf);
    uint32_t roles = store_roles_bound(store, person);
    for (uint32_t i = 0; i < groups.n && roles == 0; i++)
        roles = store_roles_bound(store, groups.names[i]);
    return roles != 0;
}

lapse_result responsible_check(struct apply *apply, const struct grant *terms)
{
    if (terms->responsible.len == 0)
        return lapse_ok();
    if (terms->responsible_by == RESPONSIBLE_BY_REQUEST && terms->rule.len == 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "a request may name a responsible person only if a policy rule allows it; omit responsible");
    bool named = terms->responsible_by == RESPONSIBLE_BY_LOGIN || terms->responsible_by == RESPONSIBLE_BY_REQUEST;
    lapse_result result = check_present(apply, terms->responsible);
    if (lapse_is_ok(result) && named && !can_be_responsible(apply->store, terms->responsible))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the responsible person %.*s is unknown or has no role; that user must log in, or an "
                          "operator must assign them a role",
                          TRUNCATED(terms->responsible));
    return result;
}

bool responsible_for_any(const struct store *store, struct slice person)
{
    const struct person_names names = accounts_names(store, person);
    for (uint32_t i = 0; i < names.n; i++) {
        const struct requester *entry = requesters_find(store, names.names[i]);
        if (entry != NULL && entry->responsible_for > 0)
            return true;
    }
    return tasks_have_responsible(store, &names);
}
