/* Determines where a role that was found on a server came from. The cluster keeps terminal grants, so it can show
 * whether any grant has ever allowed the role. If none has, the role was given outside Lapse, and the provisioner
 * leaves it alone. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_ORIGIN_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_ORIGIN_H

#include <sys/queue.h>

#include "client/integrations/provisioner/server.h"
#include "proto/grant/grant.h"

/* An ID that no grant has. If a session names this ID, the cluster marks its exposure as widened, which means that the
 * exposure may concern any grant. */
#define ORIGIN_UNKNOWN_GRANT "7ZZZZZZZZZZZZZZZZZZZZZZZZZ"

/* A lazily opened connection to the cluster. Set the first two members and zero the rest. */
struct origin {
    const struct point_config *point;
    bool only_active;            /* Consider only active grants. */
    struct lapse_client *client; /* NULL if not connected. */
    /* The grants that the database's exposures name, as origin_has_absence or origin_list_exposed_grants has listed
     * them. */
    SLIST_HEAD(, origin_exposed) exposed;
    enum { ORIGIN_NOT_LISTED, ORIGIN_LISTED, ORIGIN_LISTING_FAILED } listing;
};

/* Sets `*is_a_grant` if a grant has allowed the role. Blocks for at most a few seconds, and fails if the cluster does
 * not respond. */
lapse_result origin_is_a_grant(struct origin *origin, const struct provisioner_database *database,
                               const struct server_access *found, bool *is_a_grant,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Calls `each` for the roles that an earlier provisioner process reported as not terminated in this database. Also
 * calls `each`, without `is_ours`, for each role that an earlier process may have given. A role of the second kind has
 * a subject, and it has a grant unless an exposure may concern any grant. The same role may be reported several times.
 * Blocks and fails like origin_is_a_grant. */
lapse_result origin_list_unverified(struct origin *origin, const struct provisioner_database *database,
                                    server_access_cb each, void *arg, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds an exposure of this database that does not list its grants (it is widened), and whose grants the cluster may
 * have dropped. Writes the exposure's ID, or 0 if there is none. An ID of 0 means that the preceding queries have
 * missed no grant. Blocks and fails like origin_is_a_grant. */
lapse_result origin_find_incomplete_exposure(struct origin *origin, const struct provisioner_database *database,
                                             uint64_t *id, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if an ABSENT exposure of this database names the subject or is widened. Returns false if the cluster did
 * not respond. Only the first call after origin_close lists the exposures, and blocks like origin_is_a_grant. Later
 * calls use its result, also if it failed. */
bool origin_has_absence(struct origin *origin, const struct provisioner_database *database, const char *subject);
typedef void (*origin_grant_cb)(void *arg, const char *grant);
/* Calls `each`, possibly several times, for each grant of `subject` that this database's exposures concern and that may
 * have allowed the access. The grant is ORIGIN_UNKNOWN_GRANT for an exposure that may concern any grant. Returns false
 * if the cluster did not respond. Shares the list of exposures with origin_has_absence. */
bool origin_list_exposed_grants(struct origin *origin, const struct provisioner_database *database, const char *subject,
                                const struct server_access *access, origin_grant_cb each, void *arg) LAPSE_MUST_USE;
/* Writes the description of the guard session for `access`, from which origin_list_unverified reads the role and the
 * account. `is_unlisted`: the role may never have been given. Returns false if the names do not fit. */
bool origin_describe(const struct server_access *access, bool is_unlisted,
                     char description[LIMIT_SESSION_DESCRIPTION + 1]);
/* Closes the connection and discards the listed exposures. The next query reconnects with the certificate that is
 * current then. */
void origin_close(struct origin *origin);

#endif
