/* The internals of the oracle's part for governance: oracle_governance.c (the policies, locks, eligibilities,
 * campaigns and reviews in force), oracle_access.c (their effect on requests, approvals, tokens and checks) and
 * oracle_logins.c.
 *
 * It is written from docs/design/governance.md, and uses events and answers alone. From store/ it uses the
 * functions that decode messages, and none that decide. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_GOVERNANCE_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_GOVERNANCE_H

#include "proto/grant/lock.h"
#include "proto/policy/policy.h"
#include "tests/sim/oracle/oracle_internal.h"

#define TEXT 40

/* A lock, from one event about its name to the next. */
struct lock_span {
    enum lock_kind kind;
    char target[TEXT];
    int64_t until_ms;
    uint64_t from, to; /* in force from revision `from` until before `to`; 0: it still is */
};

struct live_eligibility {
    char name[TEXT], member[TEXT], resource[TEXT];
    int64_t expires_ms;
    uint64_t revision;
};

struct open_review {
    struct grant_id grant;
    char requester[TEXT], subject[TEXT];
    bool overdue;
};

struct governed_grant_seen {
    struct grant_id id, parent, extends;
    char subject[TEXT], requester[TEXT], resource[TEXT], policy[TEXT];
    enum grant_state state;
    uint64_t policy_version;
    bool break_glass;
    int64_t activated_ms, deadline_ms, pending_until_ms;
    uint32_t n_approvals;
    bool has_token;
    uint8_t token[32];
};

struct seen_login {
    char subject[TEXT];
    uint8_t key[LOGIN_KEY_BYTES];
    bool in_group; /* SIM_GROUP */
    int64_t until_ms;
    uint64_t ended; /* the revision at which its key was locked; 0: it was not */
};

/* An account and the user that it belongs to. */
struct seen_account {
    char id[TEXT], person[TEXT];
};

struct governance_model {
    struct sim *sim;
    struct policy **policies;
    uint32_t n_policies, policies_max;
    struct lock_span *locks;
    uint32_t n_locks, locks_max;
    struct live_eligibility *eligibilities;
    uint32_t n_eligibilities, eligibilities_max;
    struct open_review *reviews;
    uint32_t n_reviews, reviews_max;
    struct governed_grant_seen *grants;
    uint32_t n_grants, grants_max;
    struct seen_login *logins;
    uint32_t n_logins, logins_max;
    struct seen_account *accounts;
    uint32_t n_accounts, accounts_max;
    uint8_t expected[16]
                    [LOGIN_KEY_BYTES]; /* the latest keys with which people with certificates are expected to log in */
    uint32_t n_expected;
    uint32_t issuers;          /* of people */
    uint64_t applied;          /* revision right after the latest command */
    uint32_t bulk_revocations; /* at work: the grants that they select are over, but not reported yet */
    bool awaits_review;        /* the next event must open the review of: */
    struct grant_id awaited;
    struct governance_counts counts;
};

/* --- oracle_governance.c --- */

bool governed_same(struct slice a, struct slice b);
/* Matches "*", a principal, or a prefix, against both names of a user. */
bool governed_matches(struct slice pattern, struct slice principal);
/* The first lock that denies the subject (if it is not empty) or overlaps the resource (likewise) at that revision;
 * NULL: none. */
const struct lock_span *governed_lock(const struct governance_model *model, uint64_t revision, int64_t time_ms,
                                      struct slice subject, struct slice resource);

/* --- oracle_logins.c --- */

/* NULL: nobody has logged in with that key. */
struct seen_login *login_find(const struct governance_model *model, struct slice key);
void login_event(struct governance_model *model, const struct store_event *event);
/* For a lock on a key. */
void login_lock_event(struct governance_model *model, const struct store_event *event, const struct lock *lock);
/* The command took effect. Its events were shown before. */
void login_applied(struct governance_model *model, const struct command *command, const struct store *store);
/* Whether the principal had a living login, and was in the group by it, before the command whose events are shown. */
bool login_in_group(const struct governance_model *model, struct slice principal, int64_t time_ms);
/* Whether the subject's groups are unknown. Requests by others for them then wait until they log in. */
bool login_is_unseen(const struct governance_model *model, const struct grant *grant);
/* Asks a node that has applied everything for the roles that people have through their groups. */
void login_check_roles(struct governance_model *model, uint32_t place, const struct store *store);
/* A check with that key, which may be empty, has allowed. */
void login_allowed(struct governance_model *model, const struct store *store, struct slice key, int64_t time_ms);

/* --- oracle_accounts.c --- */

/* For an event about a login: a new one, or a renewal. */
void account_login(struct governance_model *model, const struct login *login, uint64_t revision);
void account_event(struct governance_model *model, const struct store_event *event);

/* --- oracle_access.c --- */

void access_event(struct governance_model *model, const struct store_event *event);
/* A bulk revocation is over that ended what the present version of a policy does not allow. */
void access_swept(struct governance_model *model, const struct store_event *event);
/* Somebody has revoked or completed that grant. */
void access_given_up(struct governance_model *model, struct grant_id id, const struct store *store);
struct governed_grant_seen *access_find(const struct governance_model *model, struct grant_id id);

#endif
