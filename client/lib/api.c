/* The calls of lapse.h, lapse_governance.h and lapse_login.h: each is a line that gives a type to the one core
 * (call.c). */
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <string.h>

#include "base/check.h"
#include "base/random.h"
#include "client/lib/include/lapse_login.h"
#include "client/lib/call.h"
#include "client/lib/schema.h"
#include "proto/grant/token.h"

/* CALL(name, path, args, result, request_id, ...): the method's table entry, the blocking function, the
 * asynchronous one, and the deliverer that casts the callback back to its type. CALL_THAT_WAITS: for enforcement
 * points, if it is asked to. */
#define CALL(...) CALL_AS(false, __VA_ARGS__)
#define CALL_THAT_WAITS(...) CALL_AS(true, __VA_ARGS__)
#define CALL_AS(takes_time, name, path, input, args_t, output, result_t, cb_t, request_id)                             \
    static const struct call_method name##_method = {path, &input, &output, request_id, takes_time};                   \
    lapse_result lapse_##name(struct lapse_client *client, const struct args_t *args, uint32_t timeout_ms,             \
                              struct result_t *result, struct lapse_error *error)                                      \
    {                                                                                                                  \
        return call_blocking(client, &name##_method, args, timeout_ms, result, error);                                 \
    }                                                                                                                  \
    static void name##_deliver(void (*callback)(void), void *arg, const void *result, const struct lapse_error *error) \
    {                                                                                                                  \
        ((cb_t)callback)(arg, result, error);                                                                          \
    }                                                                                                                  \
    lapse_result lapse_##name##_async(struct lapse_client *client, const struct args_t *args, uint32_t timeout_ms,     \
                                      cb_t callback, void *arg, struct lapse_call **call, struct lapse_error *error)   \
    {                                                                                                                  \
        struct call_callback typed = {name##_deliver, (void (*)(void))callback, arg, NULL, NULL};                      \
        return call_start(client, &name##_method, args, timeout_ms, typed, call, error);                               \
    }

#define GRANTS "/lapse.v1.Grants/"
#define READ(name, path, args, result, cb)                                                                             \
    CALL(name, path, schema_##args, lapse_##args, schema_##result, lapse_##result, cb, CALL_NO_REQUEST_ID)
/* A result's release. */
#define FREE(name)                                                                                                     \
    void lapse_##name##_free(struct lapse_##name *value)                                                               \
    {                                                                                                                  \
        if (value != NULL)                                                                                             \
            codec_release(&schema_##name, value);                                                                      \
    }
/* The name of an enum's value. */
#define NAME(name)                                                                                                     \
    const char *lapse_##name##_name(enum lapse_##name value)                                                           \
    {                                                                                                                  \
        return schema_##name##_name((int)value);                                                                       \
    }

#define CLUSTER "/lapse.v1.Cluster/"
#define ENFORCEMENT "/lapse.v1.Enforcement/"
#define WRITE(name, path, args)                                                                                        \
    CALL(name, GRANTS path, schema_##args, lapse_##args, schema_mutation, lapse_mutation, lapse_mutation_cb,           \
         offsetof(struct lapse_##args, request_id))

/* clang-format off */
WRITE(request, "Request", request_args)
WRITE(approve, "Approve", decision_args)
WRITE(deny, "Deny", decision_args)
WRITE(cancel, "Cancel", end_args)
WRITE(use, "Use", use_args)
WRITE(complete, "Complete", end_args)
CALL_THAT_WAITS(revoke, GRANTS "Revoke", schema_end_args, lapse_end_args, schema_mutation, lapse_mutation,
     lapse_mutation_cb, offsetof(struct lapse_end_args, request_id))
CALL_THAT_WAITS(revoke_matching, GRANTS "RevokeMatching", schema_revoke_matching_args, lapse_revoke_matching_args,
     schema_matching_revocation, lapse_matching_revocation, lapse_revoke_matching_cb,
     offsetof(struct lapse_revoke_matching_args, request_id))
READ(list_points, ENFORCEMENT "ListPoints", list_points_args, point_list, lapse_list_points_cb)
READ(get_barrier, ENFORCEMENT "GetBarrier", get_barrier_args, barrier_view, lapse_get_barrier_cb)
READ(list_exposures, ENFORCEMENT "ListExposures", list_exposures_args, exposure_list, lapse_list_exposures_cb)
CALL(resolve_exposure, ENFORCEMENT "ResolveExposure", schema_resolve_exposure_args, lapse_resolve_exposure_args,
     schema_roles_change, lapse_roles_change, lapse_set_roles_cb, offsetof(struct lapse_resolve_exposure_args, request_id))
READ(list_sessions, ENFORCEMENT "ListSessions", list_sessions_args, session_list, lapse_list_sessions_cb)
CALL_THAT_WAITS(end_session, ENFORCEMENT "EndSession", schema_end_session_args, lapse_end_session_args,
     schema_session_end, lapse_session_end, lapse_end_session_cb, offsetof(struct lapse_end_session_args, request_id))
READ(find_points, ENFORCEMENT "FindPoints", find_points_args, points_found, lapse_find_points_cb)
READ(get, GRANTS "Get", get_args, grant_view, lapse_get_cb)
READ(list, GRANTS "List", list_args, grant_list, lapse_list_cb)
READ(check, GRANTS "Check", check_args, decision, lapse_check_cb)
READ(preview, GRANTS "Preview", preview_args, preview, lapse_preview_cb)
READ(list_offers, GRANTS "ListOffers", list_offers_args, offer_list, lapse_list_offers_cb)
READ(find_offer, GRANTS "FindOffer", find_offer_args, offer_found, lapse_find_offer_cb)
CALL(set_catalog, ENFORCEMENT "SetCatalog", schema_set_catalog_args, lapse_set_catalog_args, schema_roles_change,
     lapse_roles_change, lapse_set_roles_cb, offsetof(struct lapse_set_catalog_args, request_id))
READ(explain, GRANTS "Explain", explain_args, explanation, lapse_explain_cb)
READ(cluster_status, CLUSTER "Status", cluster_status_args, cluster_status, lapse_cluster_status_cb)
READ(find, CLUSTER "Find", find_args, found, lapse_find_cb)
READ(list_roles, CLUSTER "ListRoles", list_roles_args, role_list, lapse_list_roles_cb)
CALL(set_roles, CLUSTER "SetRoles", schema_set_roles_args, lapse_set_roles_args, schema_roles_change, lapse_roles_change,
     lapse_set_roles_cb, offsetof(struct lapse_set_roles_args, request_id))
CALL(set_domain, CLUSTER "SetDomain", schema_set_domain_args, lapse_set_domain_args, schema_roles_change,
     lapse_roles_change, lapse_set_roles_cb, offsetof(struct lapse_set_domain_args, request_id))
CALL(register_certificate, CLUSTER "RegisterCertificate", schema_register_certificate_args,
     lapse_register_certificate_args, schema_roles_change, lapse_roles_change, lapse_set_roles_cb,
     offsetof(struct lapse_register_certificate_args, request_id))
CALL(report_door, CLUSTER "ReportDoor", schema_report_door_args, lapse_report_door_args, schema_roles_change,
     lapse_roles_change, lapse_set_roles_cb, offsetof(struct lapse_report_door_args, request_id))
CALL(open, CLUSTER "Open", schema_open_args, lapse_open_args, schema_roles_change, lapse_roles_change,
     lapse_set_roles_cb, offsetof(struct lapse_open_args, request_id))
CALL(set_time, CLUSTER "SetTime", schema_set_time_args, lapse_set_time_args, schema_roles_change, lapse_roles_change,
     lapse_set_roles_cb, offsetof(struct lapse_set_time_args, request_id))
CALL(transfer_leadership, CLUSTER "TransferLeadership", schema_transfer_args, lapse_transfer_args, schema_transfer,
     lapse_transfer, lapse_transfer_cb, CALL_NO_REQUEST_ID)
CALL(prefer, CLUSTER "Prefer", schema_prefer_args, lapse_prefer_args, schema_roles_change, lapse_roles_change, lapse_set_roles_cb, offsetof(struct lapse_prefer_args, request_id))
CALL(add_node, CLUSTER "AddNode", schema_add_node_args, lapse_add_node_args, schema_node_change, lapse_node_change,
     lapse_node_change_cb, CALL_NO_REQUEST_ID)
CALL(upgrade, CLUSTER "Upgrade", schema_upgrade_args, lapse_upgrade_args, schema_upgrade, lapse_upgrade,
     lapse_upgrade_cb, offsetof(struct lapse_upgrade_args, request_id))
CALL(remove_node, CLUSTER "RemoveNode", schema_remove_node_args, lapse_remove_node_args, schema_node_change,
     lapse_node_change, lapse_node_change_cb, CALL_NO_REQUEST_ID)
/* clang-format on */

/* ---- The stream */

static const struct call_method follow_method = {GRANTS "RevokeAndFollow", &schema_follow_args, &schema_revoke_progress,
                                                 CALL_NO_REQUEST_ID, true};

/* Its request_id lies in whichever of the two is filled. */
static struct lapse_follow_args follow_with_request_id(const struct lapse_follow_args *args,
                                                       char id[LAPSE_REQUEST_ID_SIZE])
{
    struct lapse_follow_args copy = *args;
    bool single = copy.revoke.grant_id != NULL && *copy.revoke.grant_id != '\0';
    const char **given = single ? &copy.revoke.request_id : &copy.revoke_matching.request_id;
    if (*given == NULL || **given == '\0') {
        lapse_request_id_make(id);
        *given = id;
    }
    return copy;
}

static void follow_deliver_message(void (*on_message)(void), void *arg, const void *message)
{
    ((lapse_follow_cb)on_message)(arg, message);
}

static void follow_deliver(void (*callback)(void), void *arg, const void *result, const struct lapse_error *error)
{
    (void)result;
    ((lapse_followed_cb)callback)(arg, error);
}

lapse_result lapse_revoke_and_follow(struct lapse_client *client, const struct lapse_follow_args *args,
                                     uint32_t timeout_ms, lapse_follow_cb on_progress, void *arg,
                                     struct lapse_error *error)
{
    char id[LAPSE_REQUEST_ID_SIZE];
    struct lapse_follow_args copy = follow_with_request_id(args, id);
    return call_blocking_stream(client, &follow_method, &copy, timeout_ms, follow_deliver_message,
                                (void (*)(void))on_progress, arg, error);
}

lapse_result lapse_revoke_and_follow_async(struct lapse_client *client, const struct lapse_follow_args *args,
                                           uint32_t timeout_ms, lapse_follow_cb on_progress, lapse_followed_cb callback,
                                           void *arg, struct lapse_call **call, struct lapse_error *error)
{
    char id[LAPSE_REQUEST_ID_SIZE];
    struct lapse_follow_args copy = follow_with_request_id(args, id);
    struct call_callback typed = {follow_deliver, (void (*)(void))callback, arg, follow_deliver_message,
                                  (void (*)(void))on_progress};
    return call_start(client, &follow_method, &copy, timeout_ms, typed, call, error);
}

/* ---- Results */

/* clang-format off */
FREE(grant)
FREE(mutation)
FREE(grant_view)
FREE(grant_list)
FREE(decision)
FREE(explanation)
FREE(cluster_status)
FREE(upgrade)
FREE(role_list)
FREE(found)
FREE(matching_revocation)
FREE(point_list)
FREE(exposure_list)
FREE(session_list)
FREE(session_end)
FREE(preview)
FREE(offer_list)
FREE(offer_found)
FREE(points_found)
FREE(barrier_view)
/* clang-format on */

void lapse_grant_copy(const struct lapse_grant *grant, struct lapse_grant *copy)
{
    codec_copy(&schema_grant, grant, copy);
}

/* ---- Names */

/* clang-format off */
NAME(grant_state)
NAME(event_type)
NAME(receipt_level)
NAME(exposure_kind)
NAME(resolution)
/* clang-format on */

bool lapse_grant_state_is_ended(enum lapse_grant_state state)
{
    return state >= LAPSE_STATE_EXPIRED && state <= LAPSE_STATE_LAPSED;
}

void lapse_request_id_make(char id[LAPSE_REQUEST_ID_SIZE])
{
    static const char digits[] = "0123456789abcdef";
    unsigned char b[16];
    random_bytes(b, sizeof b);
    b[6] = (b[6] & 0x0F) | 0x40; /* version 4 */
    b[8] = (b[8] & 0x3F) | 0x80; /* the RFC's variant */
    for (size_t i = 0; i < sizeof b; i++) {
        if (i == 4 || i == 6 || i == 8 || i == 10)
            *id++ = '-';
        *id++ = digits[b[i] >> 4];
        *id++ = digits[b[i] & 15];
    }
    *id = '\0';
}

/* ---- Governance and logins */

#define POLICIES "/lapse.v1.Policies/"
#define LOCKS "/lapse.v1.Locks/"
#define ELIGIBILITIES "/lapse.v1.Eligibilities/"
#define ROLE_TERMS "/lapse.v1.RoleTerms/"
#define REVIEWS "/lapse.v1.Reviews/"
#define LIFECYCLE "/lapse.v1.Lifecycle/"
#define STANDING "/lapse.v1.Standing/"
#define LOGINS "/lapse.v1.Logins/"
#define SCIM "/lapse.v1.Scim/"
#define CHANGE(name, path, args)                                                                                       \
    CALL(name, path, schema_##args, lapse_##args, schema_change, lapse_change, lapse_change_cb,                        \
         offsetof(struct lapse_##args, request_id))
#define CHANGE_THAT_WAITS(name, path, args)                                                                            \
    CALL_THAT_WAITS(name, path, schema_##args, lapse_##args, schema_change, lapse_change, lapse_change_cb,             \
                    offsetof(struct lapse_##args, request_id))

/* clang-format off */
CHANGE(apply_changes, "/lapse.v1.Changes/Apply", apply_changes_args)
CHANGE(apply_policy, POLICIES "Apply", apply_policy_args)
CHANGE(remove_policy, POLICIES "Remove", remove_args)
CHANGE_THAT_WAITS(lock, LOCKS "Lock", lock_args)
CHANGE(unlock, LOCKS "Unlock", remove_args)
CHANGE_THAT_WAITS(offboard, LOCKS "Offboard", offboard_args)
CHANGE(put_eligibility, ELIGIBILITIES "Put", put_eligibility_args)
CHANGE(remove_eligibility, ELIGIBILITIES "Remove", remove_args)
CHANGE(certify, ELIGIBILITIES "Certify", certify_args)
CHANGE(start_campaign, ELIGIBILITIES "StartCampaign", start_campaign_args)
CHANGE(close_campaign, ELIGIBILITIES "CloseCampaign", remove_args)
CHANGE(set_role_term, ROLE_TERMS "Set", set_role_term_args)
CHANGE(close_review, REVIEWS "Close", close_review_args)
CHANGE(set_lifecycle, LIFECYCLE "SetSettings", set_lifecycle_args)
CHANGE_THAT_WAITS(confirm_hold, LIFECYCLE "Confirm", confirm_hold_args)
CHANGE(dismiss_hold, LIFECYCLE "Dismiss", remove_args)
CHANGE(put_issuer, LOGINS "PutIssuer", put_issuer_args)
CHANGE(remove_issuer, LOGINS "RemoveIssuer", remove_args)
CHANGE(free_name, LOGINS "FreeName", remove_args)
CHANGE(add_account, LOGINS "AddAccount", add_account_args)
CHANGE(remove_account, LOGINS "RemoveAccount", remove_args)
CHANGE_THAT_WAITS(log_out, LOGINS "LogOut", log_out_args)
CALL(set_token, GRANTS "SetToken", schema_set_token_args, lapse_set_token_args, schema_mutation, lapse_mutation,
     lapse_mutation_cb, offsetof(struct lapse_set_token_args, request_id))
READ(list_policies, POLICIES "List", list_objects_args, policy_list, lapse_list_policies_cb)
READ(list_locks, LOCKS "List", list_objects_args, lock_list, lapse_list_locks_cb)
READ(list_eligibilities, ELIGIBILITIES "List", list_objects_args, eligibility_list, lapse_list_eligibilities_cb)
READ(list_campaigns, ELIGIBILITIES "ListCampaigns", list_objects_args, campaign_list, lapse_list_campaigns_cb)
READ(list_role_terms, ROLE_TERMS "List", list_objects_args, role_term_list, lapse_list_role_terms_cb)
READ(list_reviews, REVIEWS "List", list_objects_args, review_list, lapse_list_reviews_cb)
CHANGE(report_standing, STANDING "Report", report_standing_args)
READ(list_standing_scans, STANDING "ListScans", list_objects_args, standing_scan_list, lapse_list_standing_scans_cb)
READ(list_standing_findings, STANDING "ListFindings", list_objects_args, standing_finding_list, lapse_list_standing_findings_cb)
READ(find_leavers, STANDING "FindLeavers", find_leavers_args, leavers, lapse_find_leavers_cb)
READ(get_lifecycle, LIFECYCLE "GetSettings", get_lifecycle_args, lifecycle, lapse_get_lifecycle_cb)
READ(list_holds, LIFECYCLE "ListHolds", list_objects_args, hold_list, lapse_list_holds_cb)
READ(list_tasks, "/lapse.v1.Tasks/List", list_objects_args, task_list, lapse_list_tasks_cb)
READ(list_held, LIFECYCLE "ListHeld", list_objects_args, held_person_list, lapse_list_held_cb)
READ(list_logins, LOGINS "List", list_objects_args, login_list, lapse_list_logins_cb)
READ(list_issuers, LOGINS "ListIssuers", list_objects_args, issuer_list, lapse_list_issuers_cb)
READ(try_issuer, LOGINS "TryIssuer", try_issuer_args, issuer_trial, lapse_try_issuer_cb)
READ(list_accounts, LOGINS "ListAccounts", list_objects_args, account_list, lapse_list_accounts_cb)
FREE(change)
FREE(policy_list)
FREE(lock_list)
FREE(eligibility_list)
FREE(campaign_list)
FREE(role_term_list)
FREE(review_list)
FREE(lifecycle)
FREE(hold_list)
FREE(task_list)
FREE(held_person_list)
FREE(standing_scan_list)
FREE(standing_finding_list)
FREE(leavers)
FREE(login_list)
FREE(issuer_list)
FREE(issuer_trial)
FREE(account_list)
CHANGE(put_scim_sender, SCIM "PutSender", put_scim_sender_args)
CHANGE(remove_scim_sender, SCIM "RemoveSender", remove_args)
CHANGE(enable, SCIM "Enable", remove_args)
READ(list_scim_senders, SCIM "ListSenders", list_objects_args, scim_sender_list, lapse_list_scim_senders_cb)
FREE(scim_sender_list)
READ(list_scim_resources, SCIM "ListResources", list_objects_args, scim_resource_list, lapse_list_scim_resources_cb)
FREE(scim_resource_list)
READ(list_leavers, SCIM "ListLeavers", list_objects_args, leaver_list, lapse_list_leavers_cb)
FREE(leaver_list)
/* clang-format on */

/* ---- Tokens */

static const char token_prefix[] = TOKEN_PREFIX;
#define TOKEN_BYTES 32
#define TOKEN_TEXT 43 /* of them, without padding */
_Static_assert(sizeof token_prefix - 1 + TOKEN_TEXT + 1 == LAPSE_TOKEN_SIZE, "as the header says");

/* RFC 4648, section 5. */
static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

void lapse_token_make(char token[LAPSE_TOKEN_SIZE])
{
    uint8_t bytes[TOKEN_BYTES + 1] = {0};
    CHECK(RAND_bytes(bytes, TOKEN_BYTES) == 1);
    memcpy(token, token_prefix, sizeof token_prefix - 1);
    char *text = token + sizeof token_prefix - 1;
    for (size_t bit = 0; bit < 6 * TOKEN_TEXT; bit += 6) {
        unsigned window = (unsigned)bytes[bit / 8] << 8 | bytes[bit / 8 + 1];
        *text++ = alphabet[window >> (10 - bit % 8) & 63];
    }
    *text = '\0';
    OPENSSL_cleanse(bytes, sizeof bytes);
}

lapse_result lapse_token_hash(const char *token, uint8_t sha256[32], struct lapse_error *error)
{
    if (!token_hash(slice_str(token), sha256))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "not a token: \"lps_\" and %d characters", TOKEN_TEXT);
    return lapse_ok();
}

/* ---- Names */

/* clang-format off */
NAME(lock_kind)
NAME(review_verdict)
NAME(token_rule)
/* clang-format on */

/* ---- Backups: a piece for each call, so that whoever takes them may take as long as they like */

/* When a node is lost, another one begins anew: so often at most. */
#define BEGINNINGS_MAX 4

/* clang-format off */
CALL(confirm_backup, CLUSTER "ConfirmBackup", schema_confirm_backup_args, lapse_confirm_backup_args,
     schema_backup_confirmation, lapse_backup_confirmation, lapse_confirm_backup_cb, CALL_NO_REQUEST_ID)
/* clang-format on */

static const struct call_method backup_method = {CLUSTER "Backup", &schema_backup_place, &schema_backup_chunk,
                                                 CALL_NO_REQUEST_ID};

/* Takes the next piece, and moves on behind it. */
static lapse_result take_piece(struct lapse_client *client, uint32_t timeout_ms, struct backup_place *place,
                               bool *whole, lapse_backup_cb on_chunk, void *arg, struct lapse_error *error)
{
    struct lapse_backup_chunk chunk;
    lapse_result result = call_blocking(client, &backup_method, place, timeout_ms, &chunk, error);
    if (!lapse_is_ok(result))
        return result;
    place->backup_id = chunk.backup_id;
    if (chunk.data.len > 0 && !on_chunk(arg, &chunk))
        result = lapse_fail(error, LAPSE_CANCELLED, "no more was wanted");
    place->offset += chunk.data.len;
    *whole = chunk.size > 0 && place->offset >= chunk.size;
    codec_release(&schema_backup_chunk, &chunk);
    return result;
}

lapse_result lapse_backup(struct lapse_client *client, uint32_t timeout_ms, lapse_backup_cb on_chunk, void *arg,
                          struct lapse_error *error)
{
    struct backup_place place = {0};
    lapse_result result = lapse_ok();
    int beginnings = 1;
    atomic_fetch_add(&client->backups, 1);
    for (bool whole = false; !whole && lapse_is_ok(result);) {
        result = take_piece(client, timeout_ms, &place, &whole, on_chunk, arg, error);
        if (result.code == LAPSE_NOT_FOUND && place.backup_id != 0 && beginnings++ < BEGINNINGS_MAX) {
            place = (struct backup_place){0};
            result = lapse_ok();
        }
    }
    atomic_fetch_sub(&client->backups, 1);
    return result;
}
