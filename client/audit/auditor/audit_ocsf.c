/* The OCSF class of each event:
 *
 *   a grant is activated or ends     3005 User Access Management: privileges on a resource are assigned or revoked
 *   roles are set                    3005, with the roles
 *   a subject is locked, unlocked,   3001 Account Change: the person's identity is disabled or enabled
 *     or offboarded
 *   a session starts or ends         3003 Authorize Session: the session receives the grant's privileges
 *   a login starts, is renewed       3003, with the login's groups
 *     or expires
 *   all other events                 3004 Entity Management: a request, approval, policy, lock, point, review, ...
 *                                         is created, updated or deleted
 *
 * The complete event is in `unmapped`, so only the hashes are lost. */
#include "client/audit/auditor/audit_ocsf.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "proto/api/schema_index.h"

enum { ACCOUNT_CHANGE = 3001, AUTHORIZE_SESSION = 3003, ENTITY = 3004, USER_ACCESS = 3005 };
enum { INFORMATIONAL = 1, LOW = 2, MEDIUM = 3 };
enum { SUCCESS = 1, FAILURE = 2 };
enum { CREATE = 1, UPDATE = 3, DELETE = 4 }; /* Activity IDs of the OCSF class 3004, Entity Management. */
/* Activity IDs of the OCSF class 3005, User Access Management. Class 3003, Authorize Session, shares the first one. */
enum { ASSIGN_PRIVILEGES = 1, REVOKE_PRIVILEGES = 2 };
enum { ENABLE = 2, DISABLE = 5, LOCK = 9 }; /* Activity IDs of the OCSF class 3001, Account Change. */
enum { OTHER = 99 };

struct mapping {
    const char *type;
    int class_uid, activity;
    const char *object; /* The member of the event that contains the affected object. */
    const char *uid;    /* The member of the affected object that holds its ID. */
    int severity;
};

static const struct mapping mappings[] = {
    {"EVENT_REQUESTED", ENTITY, CREATE, "grant", "id", INFORMATIONAL},
    {"EVENT_APPROVED", ENTITY, UPDATE, "grant", "id", INFORMATIONAL},
    {"EVENT_ACTIVATED", USER_ACCESS, ASSIGN_PRIVILEGES, "grant", "id", INFORMATIONAL},
    {"EVENT_USED", ENTITY, UPDATE, "grant", "id", INFORMATIONAL},
    {"EVENT_EXPIRED", USER_ACCESS, REVOKE_PRIVILEGES, "grant", "id", INFORMATIONAL},
    {"EVENT_REVOKED", USER_ACCESS, REVOKE_PRIVILEGES, "grant", "id", LOW},
    {"EVENT_COMPLETED", USER_ACCESS, REVOKE_PRIVILEGES, "grant", "id", INFORMATIONAL},
    {"EVENT_EXHAUSTED", USER_ACCESS, REVOKE_PRIVILEGES, "grant", "id", INFORMATIONAL},
    {"EVENT_DENIED", ENTITY, DELETE, "grant", "id", LOW},
    {"EVENT_CANCELLED", ENTITY, DELETE, "grant", "id", INFORMATIONAL},
    {"EVENT_TIMED_OUT", ENTITY, DELETE, "grant", "id", INFORMATIONAL},
    {"EVENT_ROLES_CHANGED", USER_ACCESS, ASSIGN_PRIVILEGES, "roles", "member", LOW},
    {"EVENT_POINT_REGISTERED", ENTITY, CREATE, "point", "id", INFORMATIONAL},
    {"EVENT_POINT_ACTIVATED", ENTITY, UPDATE, "point", "id", INFORMATIONAL},
    {"EVENT_POINT_FENCED", ENTITY, UPDATE, "point", "id", LOW},
    {"EVENT_POINT_ENDED", ENTITY, DELETE, "point", "id", INFORMATIONAL},
    {"EVENT_BARRIER_COMPLETED", ENTITY, UPDATE, "barrier", "id", INFORMATIONAL},
    {"EVENT_SESSION_STARTED", AUTHORIZE_SESSION, ASSIGN_PRIVILEGES, "session", "id", INFORMATIONAL},
    {"EVENT_SESSION_ENDED", AUTHORIZE_SESSION, OTHER, "session", "id", INFORMATIONAL},
    {"EVENT_SESSION_ENDING", AUTHORIZE_SESSION, OTHER, "session", "id", LOW},
    {"EVENT_VERIFICATION_STARTED", ENTITY, CREATE, "verification", "", INFORMATIONAL},
    {"EVENT_BULK_REVOCATION_STARTED", ENTITY, CREATE, "bulk_revocation", "id", LOW},
    {"EVENT_BULK_REVOCATION_COMPLETED", ENTITY, UPDATE, "bulk_revocation", "id", LOW},
    {"EVENT_POLICY_APPLIED", ENTITY, CREATE, "policy", "name", LOW},
    {"EVENT_POLICY_REMOVED", ENTITY, DELETE, "policy", "name", MEDIUM},
    {"EVENT_LOCKED", ENTITY, CREATE, "lock", "name", MEDIUM},
    {"EVENT_UNLOCKED", ENTITY, DELETE, "lock", "name", LOW},
    {"EVENT_ELIGIBILITY_PUT", ENTITY, CREATE, "eligibility", "name", LOW},
    {"EVENT_ELIGIBILITY_CERTIFIED", ENTITY, UPDATE, "eligibility", "name", INFORMATIONAL},
    {"EVENT_ELIGIBILITY_ENDED", ENTITY, DELETE, "eligibility", "name", INFORMATIONAL},
    {"EVENT_CAMPAIGN_STARTED", ENTITY, CREATE, "campaign", "name", INFORMATIONAL},
    {"EVENT_CAMPAIGN_ENDED", ENTITY, DELETE, "campaign", "name", INFORMATIONAL},
    {"EVENT_REVIEW_OPENED", ENTITY, CREATE, "review", "name", MEDIUM},
    {"EVENT_REVIEW_OVERDUE", ENTITY, UPDATE, "review", "name", MEDIUM},
    {"EVENT_REVIEW_CLOSED", ENTITY, DELETE, "review", "name", LOW},
    {"EVENT_TOKEN_SET", ENTITY, UPDATE, "grant", "id", LOW},
    {"EVENT_RECEIPTS", ENTITY, UPDATE, "receipts", "", INFORMATIONAL},
    {"EVENT_OFFBOARDED", ACCOUNT_CHANGE, DISABLE, "roles", "member", MEDIUM},
    {"EVENT_DOMAINS_CHANGED", ENTITY, UPDATE, "domains", "", LOW},
    {"EVENT_EPOCH_STARTED", ENTITY, CREATE, "epoch_start", "epoch", MEDIUM},
    {"EVENT_CLUSTER_OPENED", ENTITY, UPDATE, "epoch_start", "epoch", MEDIUM},
    {"EVENT_LEVEL_RAISED", ENTITY, UPDATE, "level", "", LOW},
    {"EVENT_TIME_UNVERIFIED", ENTITY, UPDATE, "cluster_time", "", MEDIUM},
    {"EVENT_TIME_SET", ENTITY, UPDATE, "cluster_time", "", MEDIUM},
    {"EVENT_LOGGED_IN", AUTHORIZE_SESSION, ASSIGN_PRIVILEGES, "login", "name", INFORMATIONAL},
    {"EVENT_LOGIN_RENEWED", AUTHORIZE_SESSION, OTHER, "login", "name", INFORMATIONAL},
    {"EVENT_LOGIN_ENDED", AUTHORIZE_SESSION, OTHER, "login", "name", INFORMATIONAL},
    {"EVENT_ISSUER_PUT", ENTITY, CREATE, "issuer", "name", MEDIUM},
    {"EVENT_ISSUER_REMOVED", ENTITY, DELETE, "issuer", "name", MEDIUM},
    {"EVENT_ACCOUNT_BOUND", ENTITY, CREATE, "account", "name", LOW},
    {"EVENT_ACCOUNT_REMOVED", ENTITY, DELETE, "account", "name", LOW},
    {"EVENT_NAME_RELEASED", ENTITY, DELETE, "roles", "member", LOW},
    {"EVENT_USE_RECORDED", ENTITY, UPDATE, "use", "grant_id", INFORMATIONAL},
    {"EVENT_SCIM_CLIENT_CHANGED", ENTITY, UPDATE, "scim_client", "name", LOW},
    {"EVENT_SCIM_CHANGED", ENTITY, UPDATE, "scim_resource", "name", INFORMATIONAL},
    {"EVENT_GROUP_LEFT", ENTITY, UPDATE, "account", "name", LOW},
    {"EVENT_DISABLED", ENTITY, CREATE, "leaver", "name", LOW},
    {"EVENT_NOT_DISABLED", ENTITY, CREATE, "leaver", "name", MEDIUM},
    {"EVENT_ENABLED", ENTITY, DELETE, "leaver", "name", LOW},
    {"EVENT_RETIRED", ENTITY, UPDATE, "leaver", "name", LOW},
    {"EVENT_PROBE_RESULT", ENTITY, UPDATE, "probe", "target", INFORMATIONAL},
    {"EVENT_LIFECYCLE_SET", ENTITY, UPDATE, "lifecycle", "", MEDIUM},
    {"EVENT_HOLD_OPENED", ENTITY, CREATE, "hold", "name", MEDIUM},
    {"EVENT_HOLD_ENDED", ENTITY, DELETE, "hold", "name", MEDIUM},
    {"EVENT_STANDING_SCANNED", ENTITY, UPDATE, "standing", "resource", LOW},
    {"EVENT_TASK_STARTED", ENTITY, CREATE, "task", "id", INFORMATIONAL},
    {"EVENT_TASK_REFUSED", ENTITY, UPDATE, "task", "id", MEDIUM},
    {"EVENT_TASK_ENDED", ENTITY, DELETE, "task", "id", INFORMATIONAL},
    {"EVENT_CHANGES_APPLIED", ENTITY, UPDATE, "changes", "source", MEDIUM},
    {"EVENT_LEADER_PREFERRED", ENTITY, UPDATE, "preference", "", LOW},
    {"EVENT_MEMBERSHIP_CHANGED", ENTITY, UPDATE, "membership", "node_id", MEDIUM},
    {"EVENT_EXPOSURE_OPENED", ENTITY, CREATE, "exposure", "id", MEDIUM},
    {"EVENT_EXPOSURE_RESOLVED", ENTITY, DELETE, "exposure", "id", MEDIUM},
};

/* Returns true if the event records that access may have outlived its grant. */
static bool has_failed(const json_t *event)
{
    const char *outcome = audit_text(event, "barrier.outcome");
    return *audit_text(event, "session.failure") != '\0' || strcmp(outcome, "OUTCOME_FAILED") == 0 ||
           strcmp(outcome, "OUTCOME_NOT_ENDED") == 0;
}

static struct mapping mapping_of(const json_t *event)
{
    struct mapping mapping = {audit_text(event, "type"), ENTITY, OTHER, "event", "", INFORMATIONAL};
    for (size_t i = 0; i < ARRAY_LEN(mappings); i++)
        if (strcmp(mappings[i].type, mapping.type) == 0)
            mapping = mappings[i];
    bool of_subject = audit_equals(event, "lock.kind", "LOCK_SUBJECT");
    if (strcmp(mapping.type, "EVENT_LOCKED") == 0 && of_subject)
        mapping.class_uid = ACCOUNT_CHANGE, mapping.activity = LOCK;
    if (strcmp(mapping.type, "EVENT_UNLOCKED") == 0 && of_subject)
        mapping.class_uid = ACCOUNT_CHANGE, mapping.activity = ENABLE;
    if (strcmp(mapping.type, "EVENT_ROLES_CHANGED") == 0 && audit_member(event, "roles.roles") == NULL)
        mapping.activity = REVOKE_PRIVILEGES;
    if (has_failed(event))
        mapping.severity = MEDIUM;
    return mapping;
}

static const char *class_name(int class_uid)
{
    return class_uid == USER_ACCESS         ? "User Access Management"
           : class_uid == ACCOUNT_CHANGE    ? "Account Change"
           : class_uid == AUTHORIZE_SESSION ? "Authorize Session"
                                            : "Entity Management";
}

static json_t *user_object(const char *principal)
{
    return json_pack("{s:s, s:s}", "name", principal, "uid", principal);
}

static json_t *copy_of(const json_t *event, const char *path)
{
    json_t *value = audit_member(event, path);
    return value == NULL ? json_array() : json_deep_copy(value);
}

/* Returns the event's subject. For a session without one it returns the grant's ID, and otherwise "unknown". */
static const char *subject_of(const json_t *event)
{
    static const char *const paths[] = {"grant.subject", "roles.member", "lock.target", "login.subject",
                                        "session.grant_id"};
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        if (*audit_text(event, paths[i]) != '\0')
            return audit_text(event, paths[i]);
    return "unknown";
}

static void put_access(json_t *out, const json_t *event)
{
    json_object_set_new(out, "user", user_object(subject_of(event)));
    if (audit_member(event, "roles") != NULL) {
        json_object_set_new(out, "privileges", copy_of(event, "roles.roles"));
        return;
    }
    json_object_set_new(out, "privileges", copy_of(event, "grant.actions"));
    json_object_set_new(out, "resources",
                        json_pack("[{s:s, s:s}]", "name", audit_text(event, "grant.resource"), "uid",
                                  audit_text(event, "grant.resource")));
}

/* The OCSF class requires a list of privileges, so use the grant's actions if the event has them, and otherwise the
 * grant's ID. */
static void put_session(json_t *out, const json_t *event)
{
    json_t *actions = audit_member(event, "grant.actions");
    json_object_set_new(out, "user", user_object(subject_of(event)));
    json_object_set_new(out, "session",
                        json_pack("{s:s, s:I}", "uid", audit_text(event, "session.id"), "created_time",
                                  (json_int_t)audit_number(event, "session.started_ms")));
    json_object_set_new(out, "privileges",
                        actions != NULL ? json_deep_copy(actions)
                                        : json_pack("[s]", audit_text(event, "session.grant_id")));
    json_object_set_new(out, "dst_endpoint", json_pack("{s:s}", "name", audit_text(event, "session.point")));
}

/* The OCSF class requires privileges or a group. The groups of a login are its privileges. */
static void put_login(json_t *out, const json_t *event)
{
    json_object_set_new(out, "user", user_object(subject_of(event)));
    json_object_set_new(out, "session",
                        json_pack("{s:s, s:s, s:I, s:I}", "uid", audit_text(event, "login.name"), "issuer",
                                  audit_text(event, "login.issuer"), "created_time",
                                  (json_int_t)audit_number(event, "login.started_ms"), "expiration_time",
                                  (json_int_t)audit_number(event, "login.until_ms")));
    json_object_set_new(out, "privileges", copy_of(event, "login.groups"));
}

static void put_entity(json_t *out, const json_t *event, const struct mapping *mapping)
{
    char path[64], uid[64];
    snprintf(path, sizeof path, "%s.%s", mapping->object, mapping->uid);
    const json_t *named = *mapping->uid == '\0' ? NULL : audit_member(event, path);
    snprintf(uid, sizeof uid, "%" PRId64, audit_number(event, "revision"));
    const char *name = json_is_string(named) ? json_string_value(named) : uid;
    json_object_set_new(out, "entity",
                        json_pack("{s:s, s:s, s:s}", "type", mapping->object, "uid", name, "name", name));
}

static void put_class(json_t *out, const json_t *event, const struct mapping *mapping)
{
    switch (mapping->class_uid) {
    case USER_ACCESS:
        put_access(out, event);
        break;
    case ACCOUNT_CHANGE:
        json_object_set_new(out, "user", user_object(subject_of(event)));
        break;
    case AUTHORIZE_SESSION:
        if (audit_member(event, "login") != NULL)
            put_login(out, event);
        else
            put_session(out, event);
        break;
    default:
        put_entity(out, event, mapping);
    }
}

/* `status_code` distinguishes an attestation (ATTESTED, MAX_WORK) from evidence (VERIFIED). */
static void put_status(json_t *out, const json_t *event)
{
    static const char *const codes[] = {"exposure.resolution", "barrier.outcome"};
    static const char *const details[] = {"session.failure", "exposure.reason", "exposure.resolution_reason"};
    for (size_t i = 0; i < ARRAY_LEN(codes); i++)
        if (*audit_text(event, codes[i]) != '\0')
            json_object_set_new(out, "status_code", json_string(audit_word(event, codes[i])));
    for (size_t i = 0; i < ARRAY_LEN(details); i++)
        if (*audit_text(event, details[i]) != '\0')
            json_object_set(out, "status_detail", audit_member(event, details[i]));
}

static json_t *build_metadata(const char *cluster, const struct lapse_audit_record *record, const json_t *event,
                              const struct mapping *mapping)
{
    char uid[200];
    snprintf(uid, sizeof uid, "%s/%llu/%llu", cluster, (unsigned long long)record->epoch,
             (unsigned long long)record->revision);
    return json_pack("{s:s, s:{s:s, s:s, s:s}, s:s, s:I, s:s, s:s, s:I}", "version", AUDIT_OCSF_VERSION, "product",
                     "name", "Lapse", "vendor_name", "Lapse", "version", lapse_version(), "uid", uid, "sequence",
                     (json_int_t)record->revision, "event_code", mapping->type, "log_name", "audit", "logged_time",
                     (json_int_t)audit_number(event, "time_ms"));
}

json_t *audit_ocsf(const char *cluster, const struct lapse_audit_record *record, const json_t *event)
{
    struct mapping mapping = mapping_of(event);
    const char *actor = audit_text(event, "actor");
    json_t *out = json_pack("{s:i, s:i, s:s, s:i, s:s, s:i, s:i, s:i, s:I, s:o}", "category_uid", 3, "class_uid",
                            mapping.class_uid, "class_name", class_name(mapping.class_uid), "activity_id",
                            mapping.activity, "activity_name", schema_short_name(mapping.type), "type_uid",
                            mapping.class_uid * 100 + mapping.activity, "severity_id", mapping.severity, "status_id",
                            has_failed(event) ? FAILURE : SUCCESS, "time", (json_int_t)audit_moment(event), "metadata",
                            build_metadata(cluster, record, event, &mapping));
    CHECK(out != NULL);
    if (*actor != '\0')
        json_object_set_new(out, "actor", json_pack("{s:o}", "user", user_object(actor)));
    put_status(out, event);
    put_class(out, event, &mapping);
    json_object_set_new(out, "unmapped", json_deep_copy(event));
    return out;
}
