/* A reference model of the store's rules, kept as simple as possible: an array of grants that every query scans in
 * full. It shares no code with the store except the command type. */
#ifndef LAPSE_TESTS_UNIT_STORE_STORE_MODEL_H
#define LAPSE_TESTS_UNIT_STORE_STORE_MODEL_H

#include "store/store.h"

#define MODEL_GRANTS 4096
#define MODEL_KEYS 4096

/* The policy rules of a governed model, by resource:
 * - "a/b" is approved automatically.
 * - Any other resource below "a/" needs p0 or p1, then any approver.
 * - "a" needs two approvers, one of whom may be the requester.
 * - Other resources have no rule. */
enum model_rule { MODEL_BUILT_IN, MODEL_AUTOMATIC, MODEL_STEPS, MODEL_SELF, MODEL_RULES };
/* The name and the maximum delegation depth of each rule. */
extern const char *const model_rule_names[MODEL_RULES];
extern const uint32_t model_rule_depths[MODEL_RULES];

struct model_grant {
    bool present;
    struct grant_id id, parent;
    int state;
    char subject[32], requester[32], ended_by[32], resource[32];
    enum model_rule rule;
    char approvers[2][32];
    uint64_t approval_revisions[2];
    uint32_t n_approvals;
    uint32_t actions; /* Bit mask: 1 is read, 2 is write. */
    char spiffe_id[32], certificate[33];
    uint32_t networks; /* Bit mask over model_networks. */
    int64_t duration_ms, deadline_ms, not_before_ms, pending_until_ms, ended_ms, end_recorded_ms;
    uint32_t max_uses, uses;
    uint64_t requested_revision, revision;
    int ends; /* Number of times that the grant has ended. */
    struct grant_id extends;
    int64_t activated_ms, access_started_ms;
};

/* Each network except the last lies within the previous one. */
#define MODEL_NETWORKS 4
extern const char *const model_networks[MODEL_NETWORKS];

struct model_key {
    struct request_key key;
    uint64_t content;
    struct grant_id grant;
    uint64_t revision;
    int64_t time_ms;
};

struct model_role {
    char member[32];
    uint32_t roles;
    bool certified;     /* The member has registered a certificate. */
    int64_t expires_ms; /* Expiry time of the member's admin roles, or 0. No test run reaches that time. */
};

struct model {
    struct model_grant grants[MODEL_GRANTS];
    uint32_t n_grants;
    struct model_key keys[MODEL_KEYS]; /* Ordered by age. */
    uint32_t n_keys;
    struct model_role roles[64];
    uint32_t n_roles;
    uint64_t revision;
    int64_t now_ms;
    uint32_t level;
    bool initialised, governed;
    bool logs_in; /* Logins are in use, so requests for unknown users stay pending. */
    uint32_t live_max, ended_max, keys_max;
    int64_t retention_ms;
    uint32_t n_events; /* Number of events of the last command. */
    bool repeated;
};

/* Applies a command to the model. `content` identifies the whole command except its key and a new grant's ID. */
enum lapse_code model_apply(struct model *model, const struct command *command, uint64_t content, int64_t time_ms);
struct model_grant *model_find(struct model *model, struct grant_id id);
int64_t model_next_due(struct model *model);
/* Returns true if a live grant was requested by `member`, a principal or a prefix. */
bool model_has_live_requests(struct model *model, struct slice member);

#endif
