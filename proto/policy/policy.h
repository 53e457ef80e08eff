/* Policies determine which principals may request which access, and which approvals are required
 * (docs/design/governance.md). These functions do not use the store. The state machine calls them, and so do `lapse
 * policy test` and `lapse policy diff` offline. */
#ifndef LAPSE_PROTO_POLICY_POLICY_H
#define LAPSE_PROTO_POLICY_POLICY_H

#include "proto/policy/login.h"
#include "proto/policy/task.h"

/* lapse.v1.PolicyRule, TextRule and PolicyLimits document the members of these structs. Repeated fields are arrays. */
struct policy_patterns {
    struct slice *items;
    uint32_t n;
};

struct policy_text {
    bool required;
    uint32_t min_length; /* In visible characters, as text_length() counts them. */
    struct slice pattern;
};

struct policy_limits {
    uint32_t concurrent, requests, resources;
    int64_t window_ms, cool_down_ms;
    bool hold;
};

struct policy_step {
    uint32_t count;
    struct policy_patterns approvers;
};

struct policy_rule {
    /* The members that are read for every request come first, so that they share cache lines. */
    struct slice name;
    bool deny, break_glass, eligibility, automatic, self_approval;
    struct policy_patterns requesters, subjects, resources, actions;
    int64_t max_duration_ms;
    struct policy_step steps[LIMIT_STEPS];
    uint32_t n_steps;
    int64_t decide_within_ms;
    struct policy_text justification, ticket;
    bool bind_spiffe_id, bind_certificate, bind_network;
    uint32_t max_uses;
    struct policy_limits limits;
    uint32_t delegation_depth;
    struct policy_patterns delegates; /* Principals to which a requester may delegate a part of its grant. */
    int64_t review_within_ms;
    struct policy_patterns reviewers;
    int64_t login_within_ms;
    struct policy_patterns login_by;
    bool outlives_basis;
    struct task_budget budget;
    bool in_task, approve_together, no_wildcards, fallback;
    struct slice purpose;
    struct policy_patterns responsible, claims;
    enum token_rule token;
    struct slice description;
};

struct policy {
    struct slice name, description, source;
    uint64_t version;
    uint32_t priority;
    bool revoke_disallowed;
    struct policy_rule *rules;
    uint32_t n_rules;
    struct slice applied_by;
    int64_t applied_ms;
    uint64_t revision;
    struct slice removed; /* The reason for its removal; set only in that event. */
};

/* The policy that `lapsed init` applies and `lapse policy example --starter` prints. A cluster's ID depends on its
 * encoding. */
extern const struct policy policy_starter;

/* The location of an error in a policy:
 * - `rule` is the index of the rule, or -1 for the policy itself.
 * - `member` is the field's name in the schema, such as "resources".
 * - `item` is the index of the pattern or step, or -1 for the whole field. */
struct policy_position {
    int rule;
    const char *member;
    int item;
};

/* Checks a policy's format, limits and consistency. For example, it rejects a deny rule with approvals, an automatic
 * rule with steps, a step that cannot be completed, an invalid pattern, and a rule that an earlier one always shadows.
 * On failure, returns INVALID_ARGUMENT and stores the location in `position`, which may be NULL. */
lapse_result policy_validate(const struct policy *policy, struct policy_position *position,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Decodes and validates a lapse.v1.Policy. All fields must be known, non-empty and in ascending order, so that a policy
 * has exactly one encoding. The new policy owns all of its memory; release it with policy_free(). */
lapse_result policy_decode(struct slice bytes, struct policy **policy, struct lapse_error *error) LAPSE_MUST_USE;
/* Decodes a policy without validating it, because its names may not be canonical yet. */
lapse_result policy_decode_draft(struct slice bytes, struct policy **policy, struct lapse_error *error) LAPSE_MUST_USE;
void policy_free(struct policy *policy);
lapse_result policy_encode(const struct policy *policy, struct buf *out) LAPSE_MUST_USE;

/* Returns true if a principal matches a pattern. A pattern is a name such as "user:dev1", a prefix followed by an
 * asterisk, or "*" for all principals. An empty name matches nothing. */
bool principal_matches(struct slice pattern, struct slice principal);
/* Works like principal_matches() for a list of patterns separated by spaces. An empty list matches all principals. */
bool principal_matches_any(struct slice patterns, struct slice principal);
/* Returns true if the pattern certainly matches the principal or one of its groups. Rules that allow access use
 * this. */
bool principal_is_in(struct slice pattern, const struct principal *principal);
/* Returns true if the pattern may match the principal, taking uncertain and unknown groups into account. Deny rules use
 * this. */
bool principal_may_be_in(struct slice pattern, const struct principal *principal);
bool principal_is_in_any(struct slice patterns, const struct principal *principal);
/* Returns true if all of `text` matches a TextRule's pattern, which must be valid. It runs in linear time. */
bool text_matches(struct slice pattern, struct slice text);
lapse_result text_pattern_validate(struct slice pattern, struct lapse_error *error) LAPSE_MUST_USE;

/* An iterator over the group patterns in a policy's deny rules. Initialize only `policy`, which may be NULL. */
struct denied_group {
    const struct policy *policy;
    const struct policy_rule *rule;
    struct slice pattern;
    uint32_t rule_index, next_item; /* Private. */
};
/* Sets `rule` and `pattern` to the next pattern. Returns false at the end. */
bool denied_group_next(struct denied_group *at);

/* A request to evaluate. `terms` has the subject, resource, actions, justification, ticket, duration or deadline,
 * binding, max_uses, break_glass, parent, policy and claims. It also has the proposed responsible person, which the
 * rule may override. For an extension, it has the start of the access and the deadline. */
struct policy_request {
    struct slice requester;
    const struct grant *terms;
    int64_t now_ms;
    bool passes_on;                       /* The request derives a grant from the requester's own grant. */
    const struct login *login;            /* The requester's login, or NULL. */
    struct groups groups, subject_groups; /* The groups of the requester and of the subject. */
    struct groups responsible_groups;     /* The groups of terms->responsible. */
    /* The subject's groups are not known yet, so they cause no denial. The request is evaluated again once they are
     * known. */
    bool waits;
    /* True if the users' groups at the time of the request are no longer known. Groups then cause no denial, and are
     * assumed to match allow rules. */
    bool long_ago;
    /* The grant already exists, so uncertain group memberships match allow rules but not deny rules, and no login is
     * required. */
    bool granted;
    /* For a preview: assume that the rule's requirements on duration, uses, binding, justification and ticket are
     * met. */
    bool previews;
    bool any_login; /* Assume that the requirements on the login are met. */
};

/* Returns a SPIFFE ID that only the grant's subject has, or an empty slice if the request does not contain one. */
struct slice policy_own_spiffe_id(const struct policy_request *request);

/* Proposes the responsible person before any rule is evaluated. It uses the first of these that exists:
 * - `inherited`, the person from the task, the parent or the extended grant
 * - `by_login`, the person that the requester's login names
 * - the person that `terms` names
 * - the requester, if a person requests for a workload */
void policy_propose_responsible(struct grant *terms, struct slice requester, struct slice inherited,
                                struct slice by_login);
/* Makes the rule's default person responsible for a workload's grant. The default applies if no person has been
 * proposed, or if the proposed person is the requester and the rule does not list the requester. `rule` must be the
 * rule that allowed `request`, and `terms` the request's terms. The name is borrowed from the rule. */
void policy_fill_responsible(const struct policy_rule *rule, const struct policy_request *request, struct grant *terms);

/* The subject's recent grants under one policy, excluding the grant that the request extends. */
struct policy_usage {
    uint32_t concurrent; /* Live grants and pending requests. */
    /* The numbers of requests and of distinct resources within the rule's `window_ms`. `resources` includes the
     * currently requested resource. */
    uint32_t requests, resources;
    int64_t since_end_ms; /* Time since the last grant for this resource ended; -1 if there was none. */
    bool overflow; /* There are more than LIMIT_POLICY_GRANT_SCAN grants, which counts as exceeding every limit. */
};

/* Callbacks for the information that requires a store. */
struct policy_lookups {
    void *arg;
    /* Returns true if the requester has an eligibility for the request. */
    bool (*eligible)(void *arg, const struct policy_request *request);
    void (*usage)(void *arg, const struct policy_request *request, const struct policy *policy,
                  const struct policy_rule *rule, struct policy_usage *usage);
};

/* Returns the part of a policy that applies to one requester, which consists of the rules that allow or deny its
 * requests. The result borrows from `policy`. `rules` must have capacity for all of the policy's rules. */
struct policy policy_for(const struct policy *policy, const struct principal *requester, struct policy_rule *rules);

struct policy_decision {
    const struct policy *policy;
    const struct policy_rule *rule;
    /* The request exceeds a limit whose `hold` option is set, so an approver must decide. */
    bool needs_manual_approval;
};

/* Evaluates a request against `policies`, which must be sorted by priority and name:
 *
 *    1. If a deny rule of any policy matches, the request is refused. An overlap of the resources and one matching
 *       action are sufficient.
 *    2. Otherwise, the first matching rule whose requirements are all met allows the request, subject to its limits.
 *       The rule must be a break-glass rule exactly if the request is, and belong to the requested policy, if any.
 *    3. Otherwise, the request is refused with the first unmet requirement of the first matching rule.
 *
 * A fallback rule matches only if no ordinary allow rule overlaps the requested resource. A request for a role
 * (admin_roles.h) matches only rules that list exactly its resource. Such a request must have the requester as its
 * subject, last at most a few hours, and have no parent, use limit or binding.
 *
 * If `lookups` is NULL, as in offline use, every requester is eligible and has no earlier grants. The errors are:
 * - PERMISSION_DENIED if no rule matches, or a deny rule does.
 * - FAILED_PRECONDITION if a requirement is not met. The message names it and its rule.
 * - RESOURCE_EXHAUSTED if a limit is exceeded. */
lapse_result policy_decide(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                           const struct policy_lookups *lookups, struct policy_decision *decision,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* Returns true if a rule may allow a part of the requested subtree, and no rule denies all of it. */
bool policy_allows_part(const struct policy *const *policies, uint32_t n, const struct policy_request *request);

/* Re-evaluates a request that waited until its subject's groups were known. No rule may deny the request now, and the
 * rule that allowed it without the groups must still be the one that allows it. Otherwise, returns PERMISSION_DENIED
 * and names the conflicting rule. */
lapse_result policy_confirm(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* Returns true if a current rule allows an existing grant, and no rule denies it. `request->granted` must be set. With
 * `approvals`, a rule other than the grant's own counts only if it requires no approvals beyond those that the grant
 * received. */
bool policy_keeps(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                  const struct policy_lookups *lookups, bool approvals);

/* Returns true if two paths or subtrees serve different purposes. They do if each is covered by a rule with a purpose,
 * and no purpose has rules that overlap both. Returns false if the rules do not specify the purposes. */
bool policy_purposes_differ(const struct policy *const *policies, uint32_t n, struct slice a, struct slice b);

/* Returns true if this policy would still allow an existing grant. It checks the principals, resource, actions, total
 * duration, required strings and bindings, but not limits or eligibility. The users' groups at the time of the request
 * are no longer known, and are ignored. revoke_disallowed and `lapse policy diff` use this function. */
bool policy_still_allows(const struct policy *policy, const struct grant *grant);

#endif
