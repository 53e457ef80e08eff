/* Where a role that is found at a server came from. The cluster keeps the grants that have ended, so it can say whether
 * one has ever allowed it. What none has, somebody else gave: the provisioner leaves it alone. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_ORIGIN_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_ORIGIN_H

#include "client/enforce/db/provisioner/server.h"
#include "proto/grant/grant.h"

/* An ID that no grant has. The cluster widens the exposure of a session that names it. */
#define ORIGIN_UNKNOWN_GRANT "7ZZZZZZZZZZZZZZZZZZZZZZZZZ"

/* How the cluster is asked. Zeroed, but for the first two. */
struct origin {
    const struct point_config *point;
    bool only_active;            /* grants that have ended don't count */
    struct lapse_client *client; /* NULL: none */
};

/* Blocks, for some seconds at most. Fails when the cluster doesn't answer. */
lapse_result origin_is_a_grant(struct origin *origin, const struct provisioner_database *database,
                               const struct server_access *found, bool *is_a_grant,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Calls `each` for the roles that an ended instance reported as not terminated in this database. Also calls it, without
 * `is_ours`, for each role that an ended instance may have given. Such a role has a subject, and a grant unless its
 * exposure is widened. A role can be repeated. Blocks and fails like origin_is_a_grant. */
lapse_result origin_list_unverified(struct origin *origin, const struct provisioner_database *database,
                                    server_access_cb each, void *arg, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds a widened exposure of this database whose grants the cluster may have dropped. Writes its ID, or 0 if there is
 * none. In that case, the preceding queries have missed no grant. Blocks and fails like origin_is_a_grant. */
lapse_result origin_find_incomplete_exposure(struct origin *origin, const struct provisioner_database *database,
                                             uint64_t *id, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the only grant of `subject` that this database's exposures name. Writes ORIGIN_UNKNOWN_GRANT if there is none, or
 * there may be several. Blocks and fails like origin_is_a_grant. */
lapse_result origin_find_exposed_grant(struct origin *origin, const struct provisioner_database *database,
                                       const char *subject, char grant[GRANT_ID_TEXT_SIZE],
                                       struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the description of the guard session for `access`, from which origin_list_unverified reads the role and the
 * account. `is_unlisted`: the role may never have been given. Returns false if the names do not fit. */
bool origin_describe(const struct server_access *access, bool is_unlisted,
                     char description[LIMIT_SESSION_DESCRIPTION + 1]);
/* May be used again: the next question connects anew, with the certificate of then. */
void origin_close(struct origin *origin);

#endif
