/* Finds deny rules that cannot apply, because an issuer omits their groups from logins.
 *
 *   deny_review_add() for each change --> deny_review_load() --> deny_review_check_issuers() before sending
 *                                                            `-> deny_review_report() afterwards
 *
 * A policy is applied despite such a rule, because its other rules may be urgent. An issuer is not. */
#ifndef LAPSE_CLIENT_CLI_DENY_REVIEW_H
#define LAPSE_CLIENT_CLI_DENY_REVIEW_H

#include "client/cli/cli.h"
#include "proto/policy/change_set.h"

#define DENY_REVIEW_REMEDY "Correct groups or only_groups in the issuer file, or remove the group from the rule."

/* The policies and issuers before and after a set of changes. A zeroed struct has no changes. */
struct deny_review {
    struct deny_entry *entries;
    uint32_t n, capacity;
};

/* Adds a copy of a change. `value` is the encoded policy or issuer, or empty for a removal. Other kinds are ignored,
 * and so are invalid values, which the cluster rejects. */
void deny_review_add(struct deny_review *review, enum item_kind kind, struct slice name, struct slice value);
/* Reads the cluster's policies and issuers. Requires the operator or auditor role. Returns the error of a failed
 * call. */
lapse_result deny_review_load(struct cli *cli, struct deny_review *review, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether the changes include an issuer, or a policy that denies a group. Other changes need no review. */
bool deny_review_is_needed(const struct deny_review *review);
/* Returns FAILED_PRECONDITION if a new or changed issuer would disable an existing deny rule. */
lapse_result deny_review_check_issuers(const struct deny_review *review, struct lapse_error *error) LAPSE_MUST_USE;
/* Prints warnings about the deny rules of the changed policies on standard error. Returns CLI_INCOMPLETE if an issuer
 * omits the group of a new rule, and otherwise CLI_OK. */
int deny_review_report(const struct deny_review *review);
/* Calls `visit` for each denied group that an issuer omits. The strings are valid during the call. */
void deny_review_each_gap(const struct deny_review *review,
                          void (*visit)(void *arg, const char *issuer, const char *description), void *arg);
void deny_review_free(struct deny_review *review);

#endif
