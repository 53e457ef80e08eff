/* Finds the names of people and workloads in commands and objects, to make them canonical (proto/grant/principal.h) or
 * to search for one. */
#ifndef LAPSE_PROTO_POLICY_NAMES_H
#define LAPSE_PROTO_POLICY_NAMES_H

#include "base/arena.h"
#include "proto/command/command.h"
#include "proto/command/objects.h"
#include "proto/policy/change_set.h"
#include "proto/policy/policy.h"

/* Called with each name and pattern, none of them empty. It may replace the name. */
typedef lapse_result (*name_visit)(void *arg, struct slice *name, const char *field, struct lapse_error *error);

/* Visits the names in an object's bytes. If `changed` is not NULL, it is cleared and gets the object's new encoding.
 * `stored`: the object comes from the store, not from a caller. INVALID_ARGUMENT: the bytes are malformed; otherwise
 * what `visit` returns. */
lapse_result object_each_name(enum object_kind kind, struct slice value, bool stored, name_visit visit, void *arg,
                              struct buf *changed, struct lapse_error *error) LAPSE_MUST_USE;

/* Makes all names in the command canonical; new texts lie in `arena`. `own` as in principal_canonical(). */
lapse_result command_canonical(struct command *command, struct slice own, struct arena *arena,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result change_item_canonical(struct change_item *item, struct slice own, struct arena *arena,
                                   struct lapse_error *error) LAPSE_MUST_USE;
lapse_result policy_each_name(struct policy *policy, name_visit visit, void *arg,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* The same for a policy that was read from a file. Doesn't validate it again. */
lapse_result policy_canonical(struct policy *policy, struct slice own, struct arena *arena,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* The same for a filter, and for a single name. Empty names stay empty. */
lapse_result filter_canonical(struct store_filter *filter, struct slice own, struct arena *arena,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result name_canonical(struct slice *name, const char *field, struct slice own, struct arena *arena,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
