/* Limits that only store/operations/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_STORE_OPERATIONS_LIMITS_H
#define LAPSE_STORE_OPERATIONS_LIMITS_H

/* Maximum size of one requester's live grants. A grant with every field full takes 20 KiB and a typical grant 500 bytes
 * (store/state/requesters.h), so one requester can have a million, a quarter of a full store. */
#define LIMIT_REQUESTER_BYTES (512ull * 1024 * 1024)
/* Maximum size of all ended grants that stay readable. */
#define LIMIT_ENDED_BYTES (512ull * 1024 * 1024)
/* When memory is short, a requester that holds more than one part in this many is rejected before the others, if it
 * holds at least LIMIT_MEMORY_SHARE_MIN. */
#define LIMIT_MEMORY_SHARE 8u
/* Size below which LIMIT_MEMORY_SHARE does not apply to a requester. */
#define LIMIT_MEMORY_SHARE_MIN (1024ull * 1024)
/* How long an ended grant stays readable. */
#define LIMIT_ENDED_RETENTION_MS (3600LL * 1000)
/* Maximum number of undecided requests of one requester. */
#define LIMIT_PENDING_PER_REQUESTER 10000u
/* Maximum number of idempotency keys that are remembered. A retry with a remembered request_id gets the first
 * outcome. */
#define LIMIT_REQUEST_IDS 1000000u
/* Maximum number of pairs of resource and action that one call evaluates. Each is evaluated like a request. */
#define LIMIT_OFFERS_JUDGED 256u
/* Maximum number of enforcer bindings that are examined to determine that no enforcement point serves a resource. */
#define LIMIT_CATALOG_BINDINGS 16u
/* Maximum number of requests for one person who has never logged in. The first login processes all of them. */
#define LIMIT_WAITING_PER_PERSON 256u
/* One requester's share of LIMIT_WAITING_PER_PERSON, so that it cannot exhaust the capacity. */
#define LIMIT_WAITING_PER_REQUESTER 16u
/* Maximum number of open reviews of one requester, so that it cannot make break-glass unavailable to others. */
#define LIMIT_REVIEWS_PER_REQUESTER 64u

#endif
