#include "client/cli/restore_events.h"

#include <stdio.h>
#include <string.h>

#include "base/limits.h"
#include "base/minmax.h"
#include "proto/grant/lock.h"

/* Size of the description of a listed change. A longer one is truncated. */
#define DESCRIPTION_SIZE 400

struct restore_changes restore_changes_new(bool has_live_grants)
{
    struct restore_changes changes = {.has_live_grants = has_live_grants};
    for (size_t i = 0; i < RESTORE_SETS; i++)
        changes.sets[i] = json_object();
    return changes;
}

void restore_changes_clear(struct restore_changes *changes)
{
    for (size_t i = 0; i < RESTORE_SETS; i++)
        json_object_clear(changes->sets[i]);
}

void restore_changes_free(struct restore_changes *changes)
{
    for (size_t i = 0; i < RESTORE_SETS; i++)
        json_decref(changes->sets[i]);
}

/* --- Listed changes ----------------------------------------------------------------------------------------------- */

void restore_changes_list(struct restore_changes *changes, enum restore_set set, const char *type, const char *name)
{
    char text[DESCRIPTION_SIZE];
    (void)snprintf(text, sizeof text, "%s %s", type, name);
    /* The truncation may have split a character, and that must not drop the change. */
    json_object_set_new_nocheck(changes->sets[set], text, json_true());
}

/* Withdraws a listed change that a later event has superseded. Returns false if the change was not listed. */
static bool unlist_change(struct restore_changes *changes, enum restore_set set, const char *type, const char *name)
{
    char text[DESCRIPTION_SIZE];
    (void)snprintf(text, sizeof text, "%s %s", type, name);
    return json_object_del(changes->sets[set], text) == 0;
}

/* Lists the event as required, with the name at `path`. */
static void require_event(struct restore_changes *changes, const json_t *event, const char *path)
{
    restore_changes_list(changes, CHANGES_REQUIRED, audit_word(event, "type"), audit_text(event, path));
}

static bool has_actor(const json_t *event)
{
    return audit_text(event, "actor")[0] != '\0';
}

/* A lost review would never become overdue. A review that is open again only blocks its users. */
static void add_closed_review(struct restore_changes *changes, const char *name)
{
    if (!unlist_change(changes, CHANGES_REQUIRED, "REVIEW_OPENED", name))
        restore_changes_list(changes, CHANGES_OPTIONAL, "REVIEW_CLOSED", name);
}

/* A SCIM client cannot disable a user, or remove a group member, of which the restored cluster has no record. The other
 * changes either have their own events, or affect only attributes. Each client is listed once. */
static void add_scim_change(struct restore_changes *changes, const json_t *event)
{
    const json_t *resource = audit_member(event, "scim_resource");
    const char *name = audit_text(resource, "name");
    const bool is_new = audit_number(resource, "created_ms") == audit_number(event, "time_ms") &&
                        !json_is_true(audit_member(resource, "inactive"));
    char client[LIMIT_OBJECT_NAME + 1];
    (void)snprintf(client, sizeof client, "%.*s", (int)strcspn(name, " "), name);
    if (is_new || audit_number(resource, "joined") > 0)
        restore_changes_list(changes, CHANGES_REQUIRED, "SCIM_CHANGED", client);
}

/* A restored task would be active again, or would lack the refusal that makes its requests need an approval. */
static void add_task_change(struct restore_changes *changes, const json_t *event)
{
    if (audit_number(event, "task.barrier_id") != 0 ||
        (changes->has_live_grants && !audit_equals(event, "task.state", "TASK_EXPIRED")))
        require_event(changes, event, "task.id");
}

/* --- Reapplied changes -------------------------------------------------------------------------------------------- */

static void add_name(struct restore_changes *changes, enum restore_set set, const json_t *event, const char *path)
{
    json_object_set_new(changes->sets[set], audit_text(event, path), json_true());
}

static void drop_name(struct restore_changes *changes, enum restore_set set, const json_t *event, const char *path)
{
    json_object_del(changes->sets[set], audit_text(event, path));
}

/* The backup would restore the consumed uses of a grant with max_uses, or of its task's budget. */
static void add_use(struct restore_changes *changes, const json_t *event)
{
    if (audit_number(event, "grant.max_uses") > 0)
        add_name(changes, CHANGES_GRANTS, event, "grant.id");
    if (changes->has_live_grants && audit_text(event, "grant.task_id")[0] != '\0')
        require_event(changes, event, "grant.task_id");
}

/* The lock of a leaver is ignored, because it results from the leaver's other events. */
static void add_lock_change(struct restore_changes *changes, const json_t *event, bool is_locked)
{
    const char *name = audit_text(event, "lock.name");
    if (lock_is_of_leaver(slice_str(name)))
        return;
    if (is_locked && audit_equals(event, "lock.kind", "LOCK_LOGIN"))
        json_object_set(changes->sets[CHANGES_LOGOUTS], audit_text(event, "lock.subject"), audit_member(event, "lock"));
    else if (is_locked)
        json_object_set(changes->sets[CHANGES_LOCKS], name, audit_member(event, "lock"));
    /* The backup still has a lock that was lifted later. An operator may want to lift it again. */
    else if (json_object_del(changes->sets[CHANGES_LOCKS], name) != 0 && has_actor(event))
        require_event(changes, event, "lock.name");
}

/* Records a lock for each disabled account. Only a SCIM client can disable an account, and it does not send the change
 * twice, so the person is locked instead. The lock is dropped if an operator or a login enabled the account later. An
 * update from the SCIM client alone does not drop it. */
static void add_leaver_change(struct restore_changes *changes, const json_t *event, bool is_enabled)
{
    const char *person = audit_text(event, "leaver.person"), *account = audit_text(event, "leaver.name");
    char name[LIMIT_PRINCIPAL + LIMIT_OBJECT_NAME + 32];
    (void)snprintf(name, sizeof name, "subject:%s (%s was disabled)", person, account);
    (void)unlist_change(changes, CHANGES_REQUIRED, "NOT_DISABLED", account);
    if (is_enabled && (has_actor(event) || audit_text(event, "leaver.reason")[0] != '\0'))
        json_object_del(changes->sets[CHANGES_LOCKS], name);
    else if (!is_enabled && person[0] == '\0')
        require_event(changes, event, "leaver.name");
    else if (!is_enabled)
        json_object_set_new(changes->sets[CHANGES_LOCKS], name,
                            json_pack("{s:s, s:s, s:s}", "kind", "LOCK_SUBJECT", "target", person, "reason",
                                      "disabled by a SCIM client after the backup"));
}

static void add_roles(struct restore_changes *changes, const json_t *event)
{
    const char *member = audit_text(event, "roles.member");
    json_object_set(changes->sets[CHANGES_ROLES], member, audit_member(event, "roles"));
    json_object_del(changes->sets[CHANGES_ROLE_EXPIRIES], member);
    if (audit_member(event, "role_expiry") != NULL && audit_text(event, "role_expiry.ended")[0] == '\0')
        json_object_set(changes->sets[CHANGES_ROLE_EXPIRIES], member, audit_member(event, "role_expiry"));
}

/* --- The classes -------------------------------------------------------------------------------------------------- */

/* A new event type stops the build here until it has a class. */
#pragma GCC diagnostic error "-Wswitch-enum"

void restore_changes_add(struct restore_changes *changes, const struct lapse_audit_record *record, const json_t *event)
{
    const enum lapse_event_type type = (enum lapse_event_type)audit_event_type(audit_text(event, "type"));
    switch (type) {
    /* Reapplied. */
    case LAPSE_EVENT_REVOKED:
    case LAPSE_EVENT_COMPLETED:
    case LAPSE_EVENT_EXHAUSTED:
    case LAPSE_EVENT_CANCELLED:
    case LAPSE_EVENT_DENIED:
        add_name(changes, CHANGES_GRANTS, event, "grant.id");
        break;
    case LAPSE_EVENT_ELIGIBILITY_ENDED:
        drop_name(changes, CHANGES_CERTIFICATIONS, event, "eligibility.name");
        add_name(changes, CHANGES_REMOVED_ELIGIBILITIES, event, "eligibility.name");
        break;
    case LAPSE_EVENT_ISSUER_REMOVED:
        add_name(changes, CHANGES_REMOVED_ISSUERS, event, "issuer.name");
        break;
    case LAPSE_EVENT_ACCOUNT_REMOVED: /* Without an actor, only a placeholder has expired or was replaced. */
        if (has_actor(event))
            add_name(changes, CHANGES_REMOVED_ACCOUNTS, event, "account.name");
        break;

    /* Reapplied as far as they remove access, and otherwise listed. */
    case LAPSE_EVENT_USED:
        add_use(changes, event);
        break;
    case LAPSE_EVENT_LOCKED:
    case LAPSE_EVENT_UNLOCKED:
        add_lock_change(changes, event, type == LAPSE_EVENT_LOCKED);
        break;
    case LAPSE_EVENT_DISABLED:
    case LAPSE_EVENT_ENABLED:
        add_leaver_change(changes, event, type == LAPSE_EVENT_ENABLED);
        break;
    case LAPSE_EVENT_ROLES_CHANGED:
        add_roles(changes, event);
        break;
    case LAPSE_EVENT_ELIGIBILITY_CERTIFIED:
        json_object_set(changes->sets[CHANGES_CERTIFICATIONS], audit_text(event, "eligibility.name"),
                        audit_member(event, "eligibility"));
        break;

    /* Listed unless the cluster already has the change. One version of a policy can both deny and allow access. A
     * campaign would remove the items whose certifications are lost. */
    case LAPSE_EVENT_POLICY_APPLIED:
    case LAPSE_EVENT_POLICY_REMOVED:
        json_object_set_new(changes->sets[CHANGES_POLICIES], audit_text(event, "policy.name"),
                            json_stringn_nocheck((const char *)record->event.data, record->event.len));
        break;
    case LAPSE_EVENT_CAMPAIGN_STARTED:
    case LAPSE_EVENT_CAMPAIGN_ENDED:
        json_object_set_new(changes->sets[CHANGES_CAMPAIGNS], audit_text(event, "campaign.name"),
                            json_deep_copy(event));
        break;

    /* Listed unless a later event has resolved them. */
    case LAPSE_EVENT_BULK_REVOCATION_STARTED:
        json_object_set_new(changes->sets[CHANGES_BULK_REVOCATIONS], audit_text(event, "bulk_revocation.id"),
                            json_string(audit_text(event, "bulk_revocation.reason")));
        break;
    case LAPSE_EVENT_BULK_REVOCATION_COMPLETED:
        drop_name(changes, CHANGES_BULK_REVOCATIONS, event, "bulk_revocation.id");
        break;
    case LAPSE_EVENT_REVIEW_OPENED:
        require_event(changes, event, "review.name");
        break;
    case LAPSE_EVENT_REVIEW_CLOSED:
        add_closed_review(changes, audit_text(event, "review.name"));
        break;
    case LAPSE_EVENT_HOLD_OPENED:
        require_event(changes, event, "hold.name");
        break;
    case LAPSE_EVENT_HOLD_ENDED: /* The revocations of a confirmed hold have their own events. */
        (void)unlist_change(changes, CHANGES_REQUIRED, "HOLD_OPENED", audit_text(event, "hold.name"));
        break;
    case LAPSE_EVENT_NOT_DISABLED:
        require_event(changes, event, "leaver.name");
        break;
    /* The restore's own exposure covers all others, but the operator who attests it needs to know of them. */
    case LAPSE_EVENT_EXPOSURE_OPENED:
        restore_changes_list(changes, CHANGES_OPTIONAL, "EXPOSURE_OPENED", audit_text(event, "exposure.id"));
        break;
    case LAPSE_EVENT_EXPOSURE_RESOLVED:
        (void)unlist_change(changes, CHANGES_OPTIONAL, "EXPOSURE_OPENED", audit_text(event, "exposure.id"));
        break;

    /* Listed. */
    case LAPSE_EVENT_ELIGIBILITY_PUT:
        drop_name(changes, CHANGES_CERTIFICATIONS, event, "eligibility.name");
        drop_name(changes, CHANGES_REMOVED_ELIGIBILITIES, event, "eligibility.name");
        require_event(changes, event, "eligibility.name");
        break;
    case LAPSE_EVENT_ISSUER_PUT:
        changes->certificate_ms = max_i64(changes->certificate_ms, audit_number(event, "issuer.certificate_ms"));
        drop_name(changes, CHANGES_REMOVED_ISSUERS, event, "issuer.name");
        require_event(changes, event, "issuer.name");
        break;
    case LAPSE_EVENT_ACCOUNT_BOUND: /* Without an actor, a login has bound the account, and the next one does too. */
        if (has_actor(event))
            require_event(changes, event, "account.name");
        break;
    case LAPSE_EVENT_GROUP_LEFT:
        require_event(changes, event, "account.name");
        break;
    case LAPSE_EVENT_SCIM_CLIENT_CHANGED:
        require_event(changes, event, "scim_client.name");
        break;
    case LAPSE_EVENT_SCIM_CHANGED:
        add_scim_change(changes, event);
        break;
    case LAPSE_EVENT_DOMAINS_CHANGED:
        require_event(changes, event, "domains");
        break;
    case LAPSE_EVENT_LIFECYCLE_SET:
        require_event(changes, event, "actor");
        break;
    case LAPSE_EVENT_TASK_REFUSED:
    case LAPSE_EVENT_TASK_ENDED:
        add_task_change(changes, event);
        break;

    /* Harmless, because they only give access. */
    case LAPSE_EVENT_REQUESTED:
    case LAPSE_EVENT_APPROVED:
    case LAPSE_EVENT_ACTIVATED:
    case LAPSE_EVENT_TOKEN_SET:
    case LAPSE_EVENT_TASK_STARTED:
    /* Harmless, because the name merely stays reserved. */
    case LAPSE_EVENT_NAME_RELEASED:
    /* Harmless, because the restored cluster has the same deadlines. */
    case LAPSE_EVENT_EXPIRED:
    case LAPSE_EVENT_TIMED_OUT:
    case LAPSE_EVENT_REVIEW_OVERDUE:
    /* Harmless, because their locks and removals have their own events. */
    case LAPSE_EVENT_OFFBOARDED:
    case LAPSE_EVENT_RETIRED:
    case LAPSE_EVENT_CHANGES_APPLIED:
    /* Harmless, because no login survives a restore. */
    case LAPSE_EVENT_LOGGED_IN:
    case LAPSE_EVENT_LOGIN_RENEWED:
    case LAPSE_EVENT_LOGIN_ENDED:
    /* Harmless, because enforcement points register again, and the restore's exposure covers their sessions. */
    case LAPSE_EVENT_POINT_REGISTERED:
    case LAPSE_EVENT_POINT_ACTIVATED:
    case LAPSE_EVENT_POINT_FENCED:
    case LAPSE_EVENT_POINT_ENDED:
    case LAPSE_EVENT_SESSION_STARTED:
    case LAPSE_EVENT_SESSION_ENDING:
    case LAPSE_EVENT_SESSION_ENDED:
    /* Harmless, because they are only evidence. */
    case LAPSE_EVENT_BARRIER_COMPLETED:
    case LAPSE_EVENT_RECEIPTS:
    case LAPSE_EVENT_VERIFICATION_STARTED:
    case LAPSE_EVENT_USE_RECORDED:
    case LAPSE_EVENT_PROBE_RESULT:
    case LAPSE_EVENT_STANDING_SCANNED:
    /* Harmless, because they describe the previous nodes and their clocks. The status reports an outdated feature
     * level, which can be raised only after the opening. */
    case LAPSE_EVENT_INITIALIZED:
    case LAPSE_EVENT_EPOCH_STARTED:
    case LAPSE_EVENT_CLUSTER_OPENED:
    case LAPSE_EVENT_LEVEL_RAISED:
    case LAPSE_EVENT_TIME_UNVERIFIED:
    case LAPSE_EVENT_TIME_SET:
    case LAPSE_EVENT_LEADER_PREFERRED:
    case LAPSE_EVENT_MEMBERSHIP_CHANGED:
        break;

    /* An event of a later release may restrict access. */
    default:
        restore_changes_list(changes, CHANGES_REQUIRED, "unknown event type",
                             audit_map_key_of(audit_number(event, "type")).text);
        break;
    }
}
