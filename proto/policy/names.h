/* Visits the names of people and workloads in commands and objects, in order to canonicalize them
 * (proto/grant/principal.h) or to search for one. */
#ifndef LAPSE_PROTO_POLICY_NAMES_H
#define LAPSE_PROTO_POLICY_NAMES_H

#include "base/arena.h"
#include "proto/command/command.h"
#include "proto/command/objects.h"
#include "proto/policy/change_set.h"
#include "proto/policy/policy.h"

/* Callback for each non-empty name or pattern. It may replace the name. */
typedef lapse_result (*name_visit)(void *arg, struct slice *name, const char *field, struct lapse_error *error);

/* Calls `visit` for each name in an encoded object. If `changed` is not NULL, it is cleared and receives the object's
 * new encoding. Set `stored` if the object comes from the store instead of a caller. Returns INVALID_ARGUMENT if the
 * bytes are malformed, and otherwise the first error from `visit`. */
lapse_result object_each_name(enum object_kind kind, struct slice value, bool stored, name_visit visit, void *arg,
                              struct buf *changed, struct lapse_error *error) LAPSE_MUST_USE;

/* Canonicalizes all names in a command. New strings are allocated in `arena`. `own` is the list of local domains, as
 * for principal_canonical(). */
lapse_result command_canonical(struct command *command, struct slice own, struct arena *arena,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result change_item_canonical(struct change_item *item, struct slice own, struct arena *arena,
                                   struct lapse_error *error) LAPSE_MUST_USE;
lapse_result policy_each_name(struct policy *policy, name_visit visit, void *arg,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Works like command_canonical() for a policy that was read from a file. It does not validate the policy again. */
lapse_result policy_canonical(struct policy *policy, struct slice own, struct arena *arena,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* These two functions canonicalize the names in a filter, and a single name. Empty names stay empty. */
lapse_result filter_canonical(struct store_filter *filter, struct slice own, struct arena *arena,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result name_canonical(struct slice *name, const char *field, struct slice own, struct arena *arena,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
