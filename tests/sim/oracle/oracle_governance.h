/* Internal interface of the governance oracle: oracle_governance.c (the policies, locks, eligibilities, campaigns and
 * reviews in force), oracle_access.c (their effect on requests, approvals, tokens and checks) and oracle_logins.c.
 *
 * It is derived from docs/design/governance.md and uses only events and responses. From store/ it uses only functions
 * that decode messages, and none that make decisions. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_GOVERNANCE_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_GOVERNANCE_H

#include "proto/grant/lock.h"
#include "proto/policy/policy.h"
#include "tests/sim/oracle/oracle_internal.h"

#define TEXT 40

/* The state of a lock between two consecutive events for its name. */
struct lock_span {
    enum lock_kind kind;
    char target[TEXT];
    int64_t until_ms;
    uint64_t from, to; /* In force for revisions [from, to); `to` is 0 while it is still in force. */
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
    bool break_glass, is_used_up;
    int64_t activated_ms, deadline_ms, pending_until_ms;
    uint32_t n_approvals;
    bool has_token;
    uint8_t token[32];
    bool is_token_of_login; /* The login with the key `token_login` has set the token. */
    uint8_t token_login[LOGIN_KEY_BYTES];
};

struct seen_login {
    char subject[TEXT];
    uint8_t key[LOGIN_KEY_BYTES];
    bool in_group; /* Whether the login lists SIM_GROUP. */
    int64_t until_ms;
    uint64_t ended; /* Revision at which its key was locked; 0 if it was not. */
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
    /* The names under which a certificate has committed a write, and which no operator has released since. */
    char (*certificate_names)[TEXT];
    uint32_t n_certificate_names, certificate_names_max;
    /* The latest keys with which users who have a certificate are expected to log in. */
    uint8_t expected[16][LOGIN_KEY_BYTES];
    uint32_t n_expected;
    uint32_t issuers; /* Number of issuers for human users. */
    uint64_t applied; /* Revision after the latest command. */
    /* Number of bulk revocations in progress. The grants that they select have ended, but their events may not have
     * been emitted yet. */
    uint32_t bulk_revocations;
    bool awaits_review; /* The next event must open the review of `awaited`. */
    struct grant_id awaited;
    struct governance_counts counts;
};

/* --- oracle_governance.c ------------------------------------------------------------------------------------------ */

bool governed_same(struct slice a, struct slice b);
/* Returns whether `pattern` ("*", a principal, or a prefix) matches the principal. For a user, it may match user:NAME
 * or the SPIFFE ID. */
bool governed_matches(struct slice pattern, struct slice principal);
/* Returns the first lock at `revision` that denies the subject or overlaps the resource, or NULL. An empty subject or
 * resource is ignored. */
const struct lock_span *governed_lock(const struct governance_model *model, uint64_t revision, int64_t time_ms,
                                      struct slice subject, struct slice resource);
/* Returns whether a lock at `revision` covers all of the resource, which may be a subtree. */
bool governed_is_wholly_locked(const struct governance_model *model, uint64_t revision, int64_t time_ms,
                               struct slice resource);

/* --- oracle_logins.c ---------------------------------------------------------------------------------------------- */

/* Returns the login with this key, or NULL. */
struct seen_login *login_find(const struct governance_model *model, struct slice key);
void login_event(struct governance_model *model, const struct store_event *event);
/* Processes an event for a lock on a login key. */
void login_lock_event(struct governance_model *model, const struct store_event *event, const struct lock *lock);
/* Processes a command that took effect, after its events. */
void login_applied(struct governance_model *model, const struct command *command, const struct store *store);
/* Returns whether the principal had a valid login that listed the group, before the command whose events are being
 * processed. */
bool login_in_group(const struct governance_model *model, struct slice principal, int64_t time_ms);
/* Returns whether the subject's groups are unknown. A request that another user makes for such a subject waits for the
 * subject's login. */
bool login_is_unseen(const struct governance_model *model, const struct grant *grant);
/* Checks the roles that users have through their groups, on a node that has applied all entries. */
void login_check_roles(struct governance_model *model, uint32_t place, const struct store *store);
/* Returns whether a login has set the grant's token, and is invalid at `time_ms`, immediately after `revision`. */
bool login_of_token_has_ended(const struct governance_model *model, const struct governed_grant_seen *grant,
                              uint64_t revision, int64_t time_ms);
/* Verifies an allowed access check that presented `key`, which may be empty. */
void login_allowed(struct governance_model *model, const struct store *store, struct slice key, int64_t time_ms);

/* --- oracle_accounts.c -------------------------------------------------------------------------------------------- */

/* Processes the event of a new or renewed login. */
void account_login(struct governance_model *model, const struct login *login, uint64_t revision);
void account_applied(struct governance_model *model, const struct command *command, const struct store *store);
void account_event(struct governance_model *model, const struct store_event *event);

/* --- oracle_access.c ---------------------------------------------------------------------------------------------- */

void access_event(struct governance_model *model, const struct store_event *event);
/* Processes the completion of a bulk revocation of the grants that a policy's current version does not allow. */
void access_swept(struct governance_model *model, const struct store_event *event);
/* Processes a command that revoked or completed this grant. */
void access_given_up(struct governance_model *model, struct grant_id id, const struct store *store);
struct governed_grant_seen *access_find(const struct governance_model *model, struct grant_id id);

#endif
