/* Limits that only store/operations/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_OPERATIONS_LIMITS_H
#define LAPSE_STORE_OPERATIONS_LIMITS_H

/* Maximum memory for one requester's live grants. The largest possible grant takes 20 KiB and a typical grant 500 bytes
 * (store/state/requesters.h). One requester can thus have a million typical grants, a quarter of LIMIT_LIVE_GRANTS. */
#define LIMIT_REQUESTER_BYTES (512ull * 1024 * 1024)
/* Maximum size of all ended grants that stay readable. */
#define LIMIT_ENDED_BYTES (512ull * 1024 * 1024)
/* When memory is short, the cluster first rejects requesters whose grants use more than 1/LIMIT_MEMORY_SHARE of the
 * memory of all grants, and more than LIMIT_MEMORY_SHARE_MIN. */
#define LIMIT_MEMORY_SHARE 8u
/* Memory usage of a requester's grants up to which LIMIT_MEMORY_SHARE does not apply to that requester. */
#define LIMIT_MEMORY_SHARE_MIN (1024ull * 1024)
/* How long a grant stays readable after it has ended. */
#define LIMIT_ENDED_RETENTION_MS (3600LL * 1000)
/* Maximum number of undecided requests of one requester. */
#define LIMIT_PENDING_PER_REQUESTER 10000u
/* Maximum number of a subject's grants that a check examines to explain a denial. For a subject with more grants, the
 * check examines only the newest grants for the resource. The limit never changes whether access is allowed. */
#define LIMIT_CHECK_SCAN 64u
/* Maximum number of a subject's active grants for one resource that a node's check examines. If there are more, and
 * none of the examined grants allows the access, the check fails with RESOURCE_EXHAUSTED. */
#define LIMIT_CHECK_ACTIVE_SCAN 10000u
/* Maximum number of grants, of logins, of locked subjects and of leavers whose names a node considers as suggestions
 * for an unknown name. */
#define LIMIT_SUGGESTION_SCAN 4096u
/* Maximum number of idempotency keys that are remembered. A retry with a remembered request_id gets the first
 * outcome. */
#define LIMIT_REQUEST_IDS 1000000u
/* Maximum number of pairs of resource and action that one call evaluates to list the resources that a user may request.
 * Each pair is evaluated like a request. */
#define LIMIT_OFFERS_EVALUATED 256u
/* Maximum number of assignments of the role enforcer that a node examines to determine that no enforcement point serves
 * a resource. With more assignments, the resource is not reported as missing. */
#define LIMIT_CATALOG_BINDINGS 16u
/* Maximum number of requests that wait for the first login of their subject, for each subject. That login activates or
 * denies all of these requests. */
#define LIMIT_WAITING_PER_PERSON 256u
/* Maximum number of one requester's requests that wait for the first login of the same subject, so that one requester
 * cannot exhaust LIMIT_WAITING_PER_PERSON. */
#define LIMIT_WAITING_PER_REQUESTER 16u
/* Maximum number of open break-glass reviews of one requester, so that one requester cannot exhaust LIMIT_REVIEWS and
 * block break-glass for other users. */
#define LIMIT_REVIEWS_PER_REQUESTER 64u
/* Maximum number of grants that a query for the access that remains after a revocation or lock examines. */
#define LIMIT_REMAINING_SCAN 10000u
/* Maximum number of barrier IDs or grants that one step of a search for side effects examines (about 1 ms). */
#define LIMIT_SIDE_EFFECT_SCAN 10000u

#endif
