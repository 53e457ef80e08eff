/* Policies: who may request what, and which approvals it needs (docs/design/governance.md). Pure, without a
 * store: the state machine decides with it, and so do `lapse policy test` and `diff`, offline. */
#ifndef LAPSE_PROTO_POLICY_POLICY_H
#define LAPSE_PROTO_POLICY_POLICY_H

#include "proto/policy/login.h"
#include "proto/policy/task.h"

/* Members as in lapse.v1.PolicyRule, TextRule and PolicyLimits, where they are explained. Lists are arrays. */
struct policy_patterns {
    struct slice *items;
    uint32_t n;
};

struct policy_text {
    bool required;
    uint32_t min_length; /* visible characters: text_length */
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
    /* The members that every request needs come first, so that they share cache lines. */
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
    struct policy_patterns delegates; /* those to whom a requester may pass on a part of its own grant */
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
    struct slice removed; /* the reason, in the event of its removal only */
};

/* What `lapsed init` applies, and `lapse policy example --starter` prints. A cluster's id depends on its bytes. */
extern const struct policy policy_starter;

/* Where in its source a policy has a fault: the rule (from 0; -1: the policy itself), the member's name as in the
 * schema ("resources"), and the pattern or step in it (from 0; -1: the member as a whole). */
struct policy_place {
    int rule;
    const char *member;
    int item;
};

/* Checks form, limits and contradictions, such as a deny rule with approvals, an automatic rule with steps, a step that
 * nobody can complete, a pattern that doesn't parse, or a rule that an earlier one always pre-empts. INVALID_ARGUMENT;
 * `place`, which may be NULL, then says where. */
lapse_result policy_validate(const struct policy *policy, struct policy_place *place,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Decodes and validates a lapse.v1.Policy. Strict: fields ascend, all are known, nothing is empty, so that one policy
 * has one encoding. The new policy owns all it points to. */
lapse_result policy_decode(struct slice bytes, struct policy **policy, struct lapse_error *error) LAPSE_MUST_USE;
/* Doesn't validate: its names may not be canonical yet. */
lapse_result policy_decode_draft(struct slice bytes, struct policy **policy, struct lapse_error *error) LAPSE_MUST_USE;
void policy_free(struct policy *policy);
lapse_result policy_encode(const struct policy *policy, struct buf *out) LAPSE_MUST_USE;

/* Whether a principal matches a pattern: "user:dev1", or a prefix ended by one asterisk ("*": everybody). An empty name
 * matches nothing. */
bool principal_matches(struct slice pattern, struct slice principal);
/* The same for several patterns with one space between each; an empty text matches all. */
bool principal_matches_any(struct slice patterns, struct slice principal);
/* Whether the patterns certainly include the principal or one of its groups. Rules that allow something ask this. */
bool principal_is_in(struct slice pattern, const struct principal *principal);
/* Whether they include it or may include it, as far as its groups are known. Rules that deny something ask this. */
bool principal_may_be_in(struct slice pattern, const struct principal *principal);
bool principal_is_in_any(struct slice patterns, const struct principal *principal);
/* Whether the whole of `text` matches a TextRule's pattern. Takes linear time. The pattern must be valid. */
bool text_matches(struct slice pattern, struct slice text);
lapse_result text_pattern_validate(struct slice pattern, struct lapse_error *error) LAPSE_MUST_USE;

/* The request. `terms` has subject, resource, actions, justification, ticket, duration (or deadline), binding,
 * max_uses, break_glass, parent, policy, claims, and who is responsible unless the rule says otherwise; for an extension
 * also when the access began, and its deadline. */
struct policy_request {
    struct slice requester;
    const struct grant *terms;
    int64_t now_ms;
    bool passes_on;                       /* the parent is the requester's own grant */
    const struct login *login;            /* the requester's login; NULL: none */
    struct groups groups, subject_groups; /* of the requester; of the subject */
    struct groups responsible_groups;     /* of terms->responsible */
    bool
        waits; /* the subject's groups are not known yet, so they deny nothing; the question is asked again once they are */
    bool long_ago;  /* the groups of that time are forgotten, so they neither deny anything nor are missed */
    bool granted;   /* it is a grant already: uncertain groups count for it, and no login is asked for */
    bool previews;  /* what a rule wants of duration, uses, binding and texts counts as given */
    bool any_login; /* and so does what it wants of the login */
};

/* A SPIFFE ID that only the grant's subject has; empty when the request doesn't contain one. */
struct slice policy_own_spiffe_id(const struct policy_request *request);

/* Sets who is responsible before any rule is asked. The first that is there counts: `inherited`, `by_login`, the one that
 * `terms` name, and the requester, if that is a person who asks for a workload. */
void policy_propose_responsible(struct grant *terms, struct slice requester, struct slice inherited,
                                struct slice by_login);
/* Makes the rule's own person responsible for a workload's grant if nobody is, or only its requester whom the rule doesn't
 * list. `rule` is the one that has allowed `request`, whose terms these are. The name is borrowed from the rule. */
void policy_fill_responsible(const struct policy_rule *rule, const struct policy_request *request, struct grant *terms);

/* What the subject has had under one policy, without the grant that the request extends. */
struct policy_usage {
    uint32_t concurrent;          /* live grants and undecided requests */
    uint32_t requests, resources; /* within the window; resources are counted once, and include the requested one */
    int64_t since_end_ms;         /* time since the last grant for this resource ended; -1: there was none */
    bool overflow;                /* more than LIMIT_POLICY_LOOKS, which exceeds every limit */
};

/* Facts that only a store knows. */
struct policy_lookups {
    void *arg;
    /* Whether the requester holds an eligibility for the request. */
    bool (*eligible)(void *arg, const struct policy_request *request);
    void (*usage)(void *arg, const struct policy_request *request, const struct policy *policy,
                  const struct policy_rule *rule, struct policy_usage *usage);
};

/* Extracts the part of a policy that concerns one requester: the rules under which it may request, and those that deny
 * it something. Members are shared with `policy`; `rules` has room for all of its rules. */
struct policy policy_for(const struct policy *policy, const struct principal *requester, struct policy_rule *rules);

struct policy_decision {
    const struct policy *policy;
    const struct policy_rule *rule;
    bool needs_manual_approval; /* past a limit that holds requests: an approver has to decide */
};

/* Decides over `policies`, which are sorted by (priority, name):
 *   1. If a deny rule of any policy matches who and what, it is refused. An overlap of the resources and one of the
 *      actions are enough for that.
 *   2. The first rule that matches who and what (and is break-glass if the request is, and is of the policy that the
 *      request names, if it names one) and whose requirements are all met, allows it, within its limits.
 *   3. Otherwise it is refused, for the first unmet requirement of the first rule that matched.
 * A fallback rule matches only while no ordinary rule that allows something overlaps the requested resource.
 * A request for a role (power.h) matches only rules that name exactly its resource, and must be a plain one: for the
 * requester, for a few hours, without parent, uses or binding.
 * PERMISSION_DENIED: no rule, or a deny rule. FAILED_PRECONDITION: a requirement is not met; the message says which,
 * and of which rule. RESOURCE_EXHAUSTED: past a limit. With `lookups` NULL, offline, everybody is eligible and has had
 * nothing before. */
lapse_result policy_decide(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                           const struct policy_lookups *lookups, struct policy_decision *decision,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* Whether a rule may allow a part of the subtree that is requested, and none denies all of it. */
bool policy_allows_part(const struct policy *const *policies, uint32_t n, const struct policy_request *request);

/* Decides again for a request that waited until its subject's groups were known. No rule may deny it now, and the same
 * rule must allow it as without the groups. PERMISSION_DENIED names the rule that prevents it. */
lapse_result policy_confirm(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* Whether a rule allows an existing grant today, and no rule denies it. `request->granted` must be set. With
 * `approvals`, a rule other than the grant's own counts only if it asks for no other approvals than the grant's did. */
bool policy_keeps(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                  const struct policy_lookups *lookups, bool approvals);

/* Whether the rules say that two resources (paths or subtrees) serve different purposes: a rule with a purpose covers
 * each, and no purpose has rules that overlap both. False where they say nothing. */
bool policy_purposes_differ(const struct policy *const *policies, uint32_t n, struct slice a, struct slice b);

/* Whether this policy would still allow an existing grant: who, what, its total duration, and the required texts and
 * bindings, but not limits and eligibility. For revoke_disallowed and `lapse policy diff`. The groups that the users had at the time of the
 * request are no longer known, and are ignored. */
bool policy_still_allows(const struct policy *policy, const struct grant *grant);

#endif
