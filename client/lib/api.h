/* The internal API of the client library: the generated calls (client/rpc.h, from schema.ini) and the calls below.
 * liblapse does not export them. The conventions of lapse.h apply.
 *
 * A call that schema.ini marks as `async` has a second function, which may also be used in callbacks:
 *
 *   lapse_NAME_async(client, args, timeout_ms, callback, arg, call, error)
 *
 * It returns at once. It fails only with INVALID_ARGUMENT, RESOURCE_EXHAUSTED (calls_max) or CANCELLED (the client is
 * being freed), and then does not invoke `callback`. Otherwise `callback` runs exactly once, with a result that is
 * valid until it returns, or with NULL and an error. If `call` is not NULL, it receives a handle that the caller must
 * pass to lapse_call_free. */
#ifndef LAPSE_CLIENT_LIB_API_H
#define LAPSE_CLIENT_LIB_API_H

#include "client/rpc.h"

/* Cancels an asynchronous call. Its callback receives CANCELLED, unless the call has already completed. A write that
 * was sent may still take effect. */
void lapse_call_cancel(struct lapse_call *call);
/* Releases the handle, before or after the callback, without cancelling the call. Accepts NULL. */
void lapse_call_free(struct lapse_call *call);

/* Returns the `wait` with which a change of roles, eligibility, policies or accounts returns at its commit. Below
 * feature level 7 that is LAPSE_WAIT_DEFAULT, because older nodes reject the field. */
enum lapse_wait client_commit_wait_at(uint32_t feature_level);
/* Reads the cluster's feature level, and sets `*wait` to the result of client_commit_wait_at. Returns the errors of
 * Cluster.Status, except PERMISSION_DENIED, which the change itself reports more clearly. */
lapse_result client_choose_commit_wait(struct lapse_client *client, uint32_t timeout_ms, enum lapse_wait *wait,
                                       struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the complete event of which on_event received a summary. It is valid until on_event returns. */
const struct lapse_event *watch_event_details(const struct lapse_watch_event *summary);

/* Runs on the caller's thread and may block. Returns false to cancel the backup. */
typedef bool (*lapse_backup_cb)(void *arg, const struct lapse_backup_chunk *chunk);
/* Downloads a backup that contains every change acknowledged before the call. The chunks arrive in order. If the node
 * fails, the backup of another node starts at `offset` 0. `timeout_ms` applies to each chunk. Returns CANCELLED if
 * `on_chunk` returned false. Requires the operator role. */
lapse_result lapse_backup(struct lapse_client *client, uint32_t timeout_ms, lapse_backup_cb on_chunk, void *arg,
                          struct lapse_error *error) LAPSE_MUST_USE;

/* Size of a bearer token: "lps_", 32 random bytes in base64url, and a NUL. */
#define LAPSE_TOKEN_SIZE 48
/* Generates a bearer token. The caller must erase it after use; the cluster receives only its SHA-256. */
void lapse_token_generate(char token[LAPSE_TOKEN_SIZE]);
/* Computes the SHA-256 of a token. Returns INVALID_ARGUMENT if the token is malformed. */
lapse_result lapse_token_hash(const char *token, uint8_t sha256[32], struct lapse_error *error) LAPSE_MUST_USE;

#define LAPSE_AUDIT_HASH_BYTES 32
#define LAPSE_AUDIT_KEY_BYTES 32
#define LAPSE_AUDIT_SIGNATURE_BYTES 64

/* The callbacks run on the client's thread. Their arguments are valid until they return. */
struct lapse_audit_callbacks {
    void (*on_record)(void *arg, const struct lapse_audit_record *record);
    void (*on_head)(void *arg, const struct lapse_signed_head *head); /* Receives each signed head; may be NULL. */
    /* Receives each TailResponse.lost_point, again after a change of node; may be NULL. */
    void (*on_lost_point)(void *arg, const struct lapse_point *point);
};

/* Streams audit records in revision order, each once, with the signed heads between them. After a change of node, the
 * stream resumes after the last record. With a `from_revision` of 0, records written during a change of node are
 * missed: pass the revision of lapse_audit_head plus 1 instead. */
lapse_result lapse_audit_tail(struct lapse_client *client, const struct lapse_audit_tail_args *args,
                              uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                              struct lapse_error *error) LAPSE_MUST_USE;

/* Streams the records of one grant, its revocation, its sessions and its review in revision order, followed by the
 * newest signed head. Returns NOT_FOUND for an unknown grant. */
lapse_result lapse_audit_evidence(struct lapse_client *client, const struct lapse_evidence_args *args,
                                  uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
