/* Determines whether a SCIM client has disabled a person. store/lifecycle/leavers.c describes the states of a leaver
 * and the index entries (keys) for leavers. */
#ifndef LAPSE_STORE_LOOKUP_LEAVER_LOOKUP_H
#define LAPSE_STORE_LOOKUP_LEAVER_LOOKUP_H

#include "proto/policy/scim.h"
#include "store/state/internal.h"

/* Number of hexadecimal digits of a revision in a key. */
#define LEAVER_REVISION_DIGITS 16
/* The placeholder name in the index entry that marks the list of people of a confirmed mass disabling as complete. */
#define LEAVER_ALL_RECORDED slice_str("*")

/* The actor that revokes a leaver's grants and locks the person. The reason names the SCIM client. */
#define SCIM_PRINCIPAL "lapse:scim"

/* Decodes a stored leaver. */
struct leaver leavers_read(const struct object *object);
/* Writes the name "MARK OWNER REST" of an index entry to `buf` and returns it. MARK is the character that identifies
 * the index. With an empty `rest`, the result is the prefix of all of the owner's entries in that index. */
struct slice leavers_key_name(char mark, struct slice owner, const char *rest, char buf[LIMIT_OBJECT_NAME]);
/* Writes the name "MARK CLIENT REVISION" of an index entry to `buf` and returns it. */
struct slice leavers_key_at_revision(char mark, struct slice client, uint64_t revision, char buf[LIMIT_OBJECT_NAME]);
/* Returns true if the leaver's retention period is over and all of the person's earlier accounts are removed. Another
 * person may then use the name. */
bool leavers_name_is_free(const struct store *store, const struct leaver *leaver);
/* Returns the leaver that disables the person with this primary name, or NULL. */
const struct object *leavers_of(const struct store *store, struct slice person);
/* Returns an error with this code that names the disabled person and the next step. */
lapse_result leavers_refuse(const struct object *leaver, enum lapse_code code, struct lapse_error *error);
/* Returns true if the confirmed mass disabling with this barrier has, or may have, disabled the person with this name.
 * Later changes of leavers and accounts do not affect the result. */
bool leavers_hold_covers(const struct store *store, uint64_t barrier, struct slice name);
/* Visits the names for which leavers_hold_covers() returns true. It passes an empty name for each name of another
 * barrier, so that the visitor can bound the work. Returns false if the visitor has returned false, or if the barrier
 * covers all names. */
bool leavers_hold_visit(const struct store *store, uint64_t barrier, bool (*visit)(void *arg, struct slice name),
                        void *arg);
/* Writes the reason for the leaver's revocations and lock to `buf`, and returns it. */
struct slice leavers_reason(const struct leaver *leaver, char buf[LIMIT_REASON]);
/* Returns leavers_reason() for a stored leaver. */
struct slice leavers_format_reason(const struct object *leaver, char buf[LIMIT_REASON]);

#endif
