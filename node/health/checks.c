/* The checks that derive the findings (findings.h) from the members' reports, the states of the points, and the store.
 * check_all lists them. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "node/health/certificate_monitor.h"
#include "node/health/node_health_internal.h"
#include "node/limits.h"
#include "node/points/leases.h"
#include "node/shared/member_metrics.h"
#include "node/webhooks/webhooks.h"
#include "proto/command/levels.h"
#include "proto/grant/probe_report.h"
#include "proto/policy/admin_roles.h"
#include "store/exposures.h"
#include "store/limit_usage.h"
#include "store/limits.h"

#define HOUR_MS (INT64_C(3600) * 1000)
#define DAY_MS (24 * HOUR_MS)
/* Certificates and roles that expire within this time cause a warning. */
#define EXPIRY_WARNING_MS (30 * DAY_MS)
/* A certificate that expires within this time is critical, because it could expire over a weekend. */
#define EXPIRY_CRITICAL_MS (3 * DAY_MS)
/* The next two thresholds are those of the alerts LapseBackupOld and LapseRevocationOpen. */
#define BACKUP_OLD_MS (25 * HOUR_MS)
#define REVOCATION_PENDING_MS 30000
/* A new cluster may have no backup for this time. */
#define BACKUP_MISSING_MS (2 * DAY_MS)
/* The highest feature level whose rules fix a security problem. */
#define LEVEL_WITH_SECURITY_FIXES LEVEL_SEVENTH
#define CLOCK_OFFSET_S 5
/* The age at which LapseAuditBackupOld fires. */
#define AUDIT_BACKUP_OLD_MS HOUR_MS
/* A prober reports every hour. */
#define PROBE_STALE_MS (2 * HOUR_MS)

#define POINT_CULPRIT_SIZE (sizeof "point " + LIMIT_POINT_ID)

struct collector {
    const struct node_health *health;
    const struct store *store;
    const struct diagnosis *diagnosis;
    int64_t time_ms;            /* Cluster time. */
    bool may_read_all;          /* The caller is an operator or an auditor. */
    struct findings *findings;  /* The findings that every caller may read. */
    struct findings restricted; /* The findings that only operators and auditors may read. */
};

struct duration_text {
    char text[48];
};

static struct duration_text format_duration(int64_t ms)
{
    struct duration_text duration;
    duration_format(max_i64(ms, 0), duration.text, sizeof duration.text);
    return duration;
}

/* --- Certificates ------------------------------------------------------------------------------------------------- */

static enum finding_severity rate_certificate(int64_t expires_ms)
{
    return expires_ms - tls_time_ms() < EXPIRY_CRITICAL_MS ? FINDING_CRITICAL : FINDING_WARNING;
}

/* Adds a finding if the certificate expires soon. The summary begins with `what`, followed by `owner` if it is set. */
static void check_certificate(struct findings *findings, const char *culprit, const char *what, const char *owner,
                              int64_t expires_ms)
{
    const int64_t left_ms = expires_ms - tls_time_ms();
    if (expires_ms != 0 && left_ms < EXPIRY_WARNING_MS)
        findings_add(findings, FINDING_CERTIFICATE_EXPIRING, rate_certificate(expires_ms), culprit, "%s%s%s %s %s%s",
                     what, owner[0] != '\0' ? " of " : "", owner, left_ms > 0 ? "expires in" : "expired",
                     format_duration(llabs(left_ms)).text, left_ms > 0 ? "" : " ago");
}

/* A node reports only the time of its first expiry. The chain that it has presented may identify the certificate. */
static struct validity find_first_certificate(const struct node_health *health, const struct diagnosis_member *member)
{
    const int64_t reported_s = member->health.certificate_expires_s;
    struct validity presented;
    if (member->id == health->context->config.node_id)
        return certificate_monitor_find_first(health->sources.certificates);
    /* An expired certificate may be the reason why the node does not report. */
    if (peers_certificate(health->context->peers, member->id, &presented) &&
        (reported_s == 0 || reported_s == presented.until_s))
        return presented;
    return (struct validity){.until_s = reported_s};
}

static void check_node_certificates(struct collector *collector)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    const struct validity ca = tls_identity_authority_validity(peers_identity(collector->health->context->peers));
    int64_t ca_expires_s = ca.until_s;
    char ca_name[VALIDITY_CA_SIZE + 32];
    (void)snprintf(ca_name, sizeof ca_name, "the CA certificate \"%s\"", ca.ca);
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const struct diagnosis_member *member = &diagnosis->members[i];
        const struct validity first = find_first_certificate(collector->health, member);
        const struct validity_name name = validity_name_certificate(first.ca);
        char culprit[32];
        (void)snprintf(culprit, sizeof culprit, "node %" PRIu64, member->id);
        check_certificate(collector->findings, culprit, first.ca[0] != '\0' ? name.text : "a certificate", culprit,
                          first.until_s * 1000);
        if (member->health.ca_expires_s != 0 && member->health.ca_expires_s < ca_expires_s) {
            ca_expires_s = member->health.ca_expires_s;
            (void)snprintf(ca_name, sizeof ca_name, "a certificate in the CA file of %s", culprit);
        }
    }
    check_certificate(collector->findings, "CA", ca_name, "", ca_expires_s * 1000);
}

static void check_offline_certificates(struct collector *collector)
{
    struct role_binding binding;
    char member[FINDING_CULPRIT_SIZE];
    for (uint32_t i = 0; store_role_at(collector->store, i, &binding); i++)
        if (binding.certificate_expires_ms != 0 && slice_to_cstr(binding.member, member, sizeof member))
            check_certificate(&collector->restricted, member, "the offline certificate", member,
                              binding.certificate_expires_ms);
}

static void check_crls(struct collector *collector)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const struct diagnosis_member *member = &diagnosis->members[i];
        const struct crl_lag *lag = &collector->health->crl_lags[i];
        const int64_t lag_ms = clock_boot_ms() - lag->since_ms;
        if (member->is_connected && lag->id == member->id && lag->ahead_id != 0 && lag_ms >= CRL_LAG_CRITICAL_MS)
            findings_add_node(&collector->restricted, FINDING_CRL_BEHIND, FINDING_CRITICAL, member->id,
                              "node %" PRIu64 " has lacked a CRL of node %" PRIu64
                              " for %s, so it may accept revoked certificates",
                              member->id, lag->ahead_id, format_duration(lag_ms).text);
        if ((member->health.faults & PEER_FAULT_CA_FILE_OUTDATED) != 0)
            findings_add_node(&collector->restricted, FINDING_CA_FILE_OUTDATED, FINDING_WARNING, member->id,
                              "the CA file of node %" PRIu64 " lacks revocations of an earlier CRL, which the node "
                              "still applies",
                              member->id);
    }
}

/* --- Nodes -------------------------------------------------------------------------------------------------------- */

/* A point moves to any node that can renew its lease, so the loss at one node is no evidence of denied access. */
static bool have_all_lost_their_leases(const struct diagnosis *diagnosis)
{
    for (uint32_t i = 0; i < diagnosis->n_members; i++)
        if ((diagnosis->members[i].health.faults & PEER_FAULT_NO_LEASE) == 0)
            return false;
    return true;
}

/* Only a node's own findings include the reason for a lost lease or a rejected certificate. */
static void check_node(struct collector *collector, const struct diagnosis_member *member)
{
    struct findings *findings = collector->findings;
    const uint64_t id = member->id;
    const bool is_self = id == collector->diagnosis->self;
    const uint32_t faults = member->health.faults;
    const char *lease_loss = is_self ? leases_loss_reason(collector->health->sources.leases) : NULL;
    const char *rejection = is_self ? certificate_monitor_get_error(collector->health->sources.certificates) : NULL;
    if ((faults & PEER_FAULT_NO_LEASE) != 0)
        findings_add_node(findings, FINDING_NODE_LEASE_LOST, FINDING_CRITICAL, id,
                          "node %" PRIu64 " cannot renew the leases of enforcement points%s%s%s", id,
                          have_all_lost_their_leases(collector->diagnosis) ? ", which deny all access" : "",
                          lease_loss != NULL ? ": " : "", lease_loss != NULL ? lease_loss : "");
    if ((faults & PEER_FAULT_DISK_LOW) != 0)
        findings_add_node(findings, FINDING_DISK_LOW, FINDING_CRITICAL, id,
                          "the disk of node %" PRIu64 " is nearly full", id);
    else if ((faults & PEER_FAULT_DISK_FILLING) != 0)
        findings_add_node(findings, FINDING_DISK_FILLING, FINDING_WARNING, id,
                          "the disk of node %" PRIu64 " will be full within a week", id);
    if ((faults & PEER_FAULT_COPY_ON_WRITE) != 0)
        findings_add_node(findings, FINDING_DISK_COPY_ON_WRITE, FINDING_NOTICE, id,
                          "node %" PRIu64 " uses a copy-on-write file system, so it may exit when its disk is full",
                          id);
    if ((faults & PEER_FAULT_MEMORY_SHORT) != 0)
        findings_add_node(findings, FINDING_MEMORY_LOW, FINDING_CRITICAL, id,
                          "node %" PRIu64 " has no memory left for new grants", id);
    else if ((faults & PEER_FAULT_MEMORY_TIGHT) != 0)
        findings_add_node(findings, FINDING_MEMORY_LOW, FINDING_WARNING, id, "node %" PRIu64 " is low on memory", id);
    if ((faults & PEER_FAULT_CERTIFICATE_REJECTED) != 0)
        findings_add_node(&collector->restricted, FINDING_CERTIFICATE_REJECTED, FINDING_WARNING, id,
                          "node %" PRIu64 " has rejected its certificate files%s%s", id, rejection != NULL ? ": " : "",
                          rejection != NULL ? rejection : "");
    if ((faults & PEER_FAULT_AUDIT_CORRUPT) != 0)
        findings_add_node(&collector->restricted, FINDING_AUDIT_CORRUPT, FINDING_WARNING, id,
                          "audit records on the disk of node %" PRIu64 " were modified or damaged", id);
    if ((faults & PEER_FAULT_AUDIT_DISPUTED) != 0)
        findings_add_node(&collector->restricted, FINDING_AUDIT_DISPUTED, FINDING_CRITICAL, id,
                          "the audit records of node %" PRIu64 " differ from those that another node has signed", id);
    if ((faults & PEER_FAULT_HISTORY_LOST) != 0)
        findings_add_node(&collector->restricted, FINDING_HISTORY_LOST, FINDING_CRITICAL, id,
                          "an enforcement point denies all access, because it has received events that node %" PRIu64
                          " does not have",
                          id);
    if (member->health.clock_offset_s > CLOCK_OFFSET_S)
        findings_add_node(findings, FINDING_CLOCK_OFFSET, FINDING_WARNING, id,
                          "the clock of node %" PRIu64 " differs from cluster time by %s", id,
                          format_duration(member->health.clock_offset_s * INT64_C(1000)).text);
}

static void check_versions(struct collector *collector)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    uint32_t level = level_newest();
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const uint64_t id = diagnosis->members[i].id;
        const struct peer_program program = context_get_program(collector->health->context, id);
        level = program.level < level ? program.level : level;
        /* A node without the newest level reports no faults, even if it is a build of the same version. */
        if (program.level != 0 && (strcmp(program.release, LAPSE_VERSION) != 0 || program.level != level_newest())) {
            findings_add(collector->findings, FINDING_VERSIONS_DIFFER, FINDING_WARNING, "",
                         "node %" PRIu64 " runs %s, but node %" PRIu64 " runs another release (%s)", diagnosis->self,
                         LAPSE_VERSION, id, program.release);
            return;
        }
    }
    const uint32_t current = store_level(collector->store);
    const bool lacks_fixes = current < LEVEL_WITH_SECURITY_FIXES;
    if (diagnosis->n_members > 0 && level > current)
        findings_add(collector->findings, FINDING_UPGRADE_PENDING, lacks_fixes ? FINDING_WARNING : FINDING_NOTICE, "",
                     "all nodes support feature level %u, but the cluster is at %u%s", level, current,
                     lacks_fixes ? ", which lacks security fixes" : "");
}

/* Returns the number of webhooks in `other` that `own` lacks. */
static uint32_t count_missing_webhooks(const struct webhook_set *own, const struct webhook_set *other)
{
    uint32_t n_missing = 0;
    for (uint32_t i = 0; own->is_known && i < other->n; i++) {
        uint32_t k = 0;
        while (k < own->n && own->name_hashes[k] != other->name_hashes[i])
            k++;
        n_missing += k == own->n;
    }
    return n_missing;
}

static void check_webhook_sets(struct collector *collector, const struct diagnosis_member *member)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const uint32_t n = count_missing_webhooks(&member->health.webhooks, &diagnosis->members[i].health.webhooks);
        if (n == 0)
            continue;
        findings_add_node(&collector->restricted, FINDING_WEBHOOKS_DIFFER, FINDING_WARNING, member->id,
                          "node %" PRIu64 " lacks %u webhook%s of node %" PRIu64
                          ", so deliveries stop while it is the leader",
                          member->id, n, n == 1 ? "" : "s", diagnosis->members[i].id);
        return;
    }
}

static void check_backups(struct collector *collector)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    const int64_t last_ms = collector->health->own.last_backup_s * 1000;
    const int64_t since_ms = collector->health->own.serving_since_s * 1000;
    /* A node that has not reported its health yet may have recorded a newer backup. */
    for (uint32_t i = 0; i < diagnosis->n_members; i++)
        if (diagnosis->members[i].is_connected && diagnosis->members[i].health.ca_expires_s == 0)
            return;
    if (last_ms == 0 && since_ms != 0 && collector->time_ms - since_ms >= BACKUP_MISSING_MS)
        findings_add(collector->findings, FINDING_BACKUP_MISSING, FINDING_WARNING, "",
                     "the nodes have no record of a stored backup, although the cluster has run for %s",
                     format_duration(collector->time_ms - since_ms).text);
    else if (last_ms == 0)
        findings_add(collector->findings, FINDING_BACKUP_MISSING, FINDING_NOTICE, "",
                     "the nodes have no record of a stored backup");
    else if (collector->time_ms - last_ms > BACKUP_OLD_MS)
        findings_add(collector->findings, FINDING_BACKUP_OLD, FINDING_WARNING, "",
                     "the newest stored backup is too old (%s)", format_duration(collector->time_ms - last_ms).text);
}

static void check_audit_backup(struct collector *collector)
{
    const int64_t last_ms = collector->health->own.last_audit_backup_s * 1000;
    if (last_ms == 0)
        findings_add(collector->findings, FINDING_AUDIT_BACKUP_MISSING, FINDING_NOTICE, "audit log",
                     "no audit backup was confirmed, so a restore may lose the audit log and recent locks");
    else if (collector->time_ms - last_ms > AUDIT_BACKUP_OLD_MS)
        findings_add(collector->findings, FINDING_AUDIT_BACKUP_OLD, FINDING_WARNING, "audit log",
                     "the newest confirmed audit backup is too old (%s)",
                     format_duration(collector->time_ms - last_ms).text);
}

static void check_limits(struct collector *collector)
{
    struct store_limit limits[STORE_LIMITS];
    store_list_limits(collector->store, limits);
    for (const struct store_limit *row = limits; row < limits + STORE_LIMITS; row++)
        if (store_is_nearly_full(row->usage.used, row->usage.limit))
            findings_add(&collector->restricted, FINDING_LIMIT_USED,
                         row->usage.used >= row->usage.limit ? FINDING_CRITICAL : FINDING_WARNING, row->name,
                         "the cluster uses %u of %u %s", row->usage.used, row->usage.limit, row->name);
}

static const char *const share_units[STORE_SHARE_KINDS] = {
    [STORE_SHARE_LIVE_BYTES] = "bytes for live grants",
    [STORE_SHARE_PENDING] = "undecided requests",
    [STORE_SHARE_REVIEWS] = "open break-glass reviews",
    [STORE_SHARE_TASKS] = "tasks",
    [STORE_SHARE_LOGINS] = "logins",
    [STORE_SHARE_POINTS] = "enforcement points",
    [STORE_SHARE_SESSIONS] = "sessions at its enforcement points",
    [STORE_SHARE_POINT_SESSIONS] = "sessions",
};

/* A full share is only a warning, because any requester can fill its own share, and must not be able to page. */
static void add_share(void *arg, const struct store_share *share)
{
    struct collector *collector = arg;
    char owner[FINDING_CULPRIT_SIZE];
    (void)snprintf(owner, sizeof owner, "%s%.*s", share->kind == STORE_SHARE_POINT_SESSIONS ? "point " : "",
                   (int)share->owner.len, (const char *)share->owner.data);
    if (share->kind != STORE_SHARE_QUOTA)
        findings_add(&collector->restricted, FINDING_SHARE_USED, FINDING_WARNING, owner,
                     "%s uses %" PRIu64 " of %" PRIu64 " %s", owner, share->used, share->limit,
                     share_units[share->kind]);
    else if (context_has_quota(collector->health->context, share->owner,
                               store_roles_of(collector->store, share->owner)))
        findings_add(&collector->restricted, FINDING_QUOTA_USED, FINDING_WARNING, owner,
                     "the grants of the requester %s use %" PRIu64 "%% of its quota, %s", owner,
                     100 * share->used / share->limit,
                     share->used >= share->limit ? "so its requests are rejected"
                                                 : "and its requests will be rejected at 100%");
}

static void check_cluster(struct collector *collector)
{
    struct epoch_start start;
    if (store_cluster_time(collector->store)->unverified)
        findings_add(collector->findings, FINDING_TIME_UNVERIFIED, FINDING_CRITICAL, "",
                     "cluster time is unverified, so all access is denied");
    if (collector->health->is_audit_blocked)
        findings_add(collector->findings, FINDING_AUDIT_BLOCKED, FINDING_CRITICAL, "",
                     "new grants are refused until a node can write its audit database");
    if (store_epoch_start(collector->store, &start) && start.opened_ms == 0)
        findings_add(collector->findings, FINDING_CLUSTER_CLOSED, FINDING_CRITICAL, "",
                     "the cluster was restored, and serves only operators");
    if (store_object_at(collector->store, OBJECT_POLICY, 0) == NULL)
        findings_add(&collector->restricted, FINDING_NO_POLICY, FINDING_NOTICE, "",
                     "no policy is in force, so a single approver can grant any access for up to 30 days");
    if (store_object(collector->store, OBJECT_CLUSTER, slice_str(CLUSTER_RECOVERY_KEY)) == NULL)
        findings_add(&collector->restricted, FINDING_NO_RECOVERY_KEY, FINDING_NOTICE, "",
                     "the cluster has no recovery key, so after a restore you must reset each enforcement point");
}

/* Adds the users who keep their access although the identity provider or an operator has removed it. */
static void check_lifecycle(struct collector *collector)
{
    const struct object *hold;
    char name[FINDING_CULPRIT_SIZE];
    for (uint32_t i = 0; (hold = store_object_at(collector->store, OBJECT_HOLD, i)) != NULL; i++) {
        (void)snprintf(name, sizeof name, "%.*s", (int)hold->name.len, (const char *)hold->name.data);
        findings_add(&collector->restricted, FINDING_CHANGE_HELD, FINDING_WARNING, name,
                     "the hold %s awaits an operator's confirmation, so its users keep their access", name);
    }
    if (store_operators_spared(collector->store) > 0)
        findings_add(&collector->restricted, FINDING_LAST_OPERATOR_DISABLED, FINDING_CRITICAL, "",
                     "the identity provider has disabled the last operator, who still has access");
    scim_mapping_add_findings(collector->health->scim_mapping, collector->store, &collector->restricted);
}

/* Only the leader retries deliveries. A former leader reports that it has skipped an event, without the details. */
static void check_webhooks(struct collector *collector)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    struct webhook_state state;
    char culprit[sizeof "webhook " + LIMIT_POLICY];
    for (uint32_t i = 0; webhooks_get_state(collector->health->sources.webhooks, i, &state); i++) {
        (void)snprintf(culprit, sizeof culprit, "webhook %s", state.name);
        if (state.failure != NULL)
            findings_add(&collector->restricted, FINDING_WEBHOOK_FAILING, FINDING_WARNING, culprit,
                         "%s cannot deliver an event that occurred %s ago, and all later events wait: %s", culprit,
                         format_duration(state.waiting_ms).text, state.failure);
        if (state.skip_reason != NULL)
            findings_add(&collector->restricted, FINDING_WEBHOOK_SKIPPED, FINDING_WARNING, culprit,
                         "%s has skipped events, most recently at revision %" PRIu64 ": %s", culprit,
                         state.skipped_revision, state.skip_reason);
    }
    for (const struct diagnosis_member *member = diagnosis->members; member < diagnosis->members + diagnosis->n_members;
         member++)
        if (member->id != diagnosis->self && (member->health.faults & PEER_FAULT_WEBHOOK_SKIPPED) != 0)
            findings_add_node(&collector->restricted, FINDING_WEBHOOK_SKIPPED, FINDING_WARNING, member->id,
                              "node %" PRIu64 " has skipped events of a webhook, which its log lists", member->id);
}

/* --- Enforcement points ------------------------------------------------------------------------------------------- */

static const char *name_point(struct slice id, char culprit[POINT_CULPRIT_SIZE])
{
    (void)snprintf(culprit, POINT_CULPRIT_SIZE, "point %.*s", (int)id.len, (const char *)id.data);
    return culprit;
}

static const struct {
    enum finding_kind kind;
    enum finding_severity severity;
} point_findings[POINT_CONDITIONS] = {
    [POINT_IS_SILENT] = {FINDING_POINT_SILENT, FINDING_CRITICAL},
    [POINT_CANNOT_SERVE] = {FINDING_POINT_CANNOT_SERVE, FINDING_CRITICAL},
    [POINT_IS_UNKNOWN] = {FINDING_POINT_UNKNOWN, FINDING_WARNING},
    [POINT_IS_CHECK_ONLY] = {FINDING_POINT_CHECK_ONLY, FINDING_NOTICE},
    [POINT_BLOCKS_RETENTION] = {FINDING_POINT_BLOCKS_RETENTION, FINDING_WARNING},
    [POINT_REACHES_ONE_NODE] = {FINDING_POINT_SINGLE_NODE, FINDING_WARNING},
    /* The named certificates expire first, so they already have the highest severity of all. */
    [POINT_CERTIFICATE_IS_DUE] = {FINDING_CERTIFICATE_EXPIRING, FINDING_WARNING},
};

static void add_point(struct findings *findings, enum point_condition condition, const struct point_culprit *point)
{
    const enum finding_kind kind = point_findings[condition].kind;
    const enum finding_severity severity = point_findings[condition].severity;
    const struct point_contact *contact = &point->contact;
    char culprit[POINT_CULPRIT_SIZE];
    (void)name_point(slice_str(point->id), culprit);
    if (condition == POINT_CERTIFICATE_IS_DUE)
        check_certificate(findings, culprit, validity_name_certificate(contact->expiring_ca).text, culprit,
                          contact->certificate_expires_s * 1000);
    else if (condition == POINT_CANNOT_SERVE)
        findings_add(findings, kind, severity, culprit, "%s cannot serve: %s", culprit,
                     contact->problem[0] != '\0' ? contact->problem : "it has not loaded its grants within a minute");
    else if (condition == POINT_IS_UNKNOWN)
        findings_add(findings, kind, severity, culprit, "the state of %s is unknown", culprit);
    else if (condition == POINT_IS_CHECK_ONLY)
        findings_add(findings, kind, severity, culprit,
                     "%s is check-only and cannot terminate sessions, so revocations in its scope exit with code 7",
                     culprit);
    else if (condition == POINT_BLOCKS_RETENTION)
        findings_add(findings, kind, severity, culprit,
                     "%s confirms no revisions, so ended grants are not deleted and keep counting towards their "
                     "requesters' quotas",
                     culprit);
    else if (condition == POINT_REACHES_ONE_NODE)
        findings_add(findings, kind, severity, culprit,
                     "%s reaches only node %" PRIu64 ", so the failure of that node can interrupt access", culprit,
                     contact->node_id);
    else if (contact->node_id == 0)
        findings_add(findings, kind, severity, culprit, "%s is silent, and is connected to no node", culprit);
    else
        findings_add(findings, kind, severity, culprit, "%s has been silent for %s (last at node %" PRIu64 ")", culprit,
                     format_duration(clock_boot_ms() - contact->time_ms).text, contact->node_id);
}

static void check_points(struct collector *collector)
{
    const struct node_health *health = collector->health;
    char culprit[POINT_CULPRIT_SIZE];
    for (int condition = 0; condition < POINT_CONDITIONS; condition++) {
        const struct point_culprits *culprits = &health->points.tally.with[condition];
        const uint32_t n_named = culprits->n < FINDINGS_PER_KIND ? culprits->n : FINDINGS_PER_KIND;
        for (uint32_t i = 0; i < n_named; i++)
            add_point(&collector->restricted, condition, &culprits->named[i]);
        findings_count(&collector->restricted, point_findings[condition].kind, point_findings[condition].severity,
                       culprits->n - n_named);
    }
    for (uint32_t i = 0; i < health->lost_points.n; i++) {
        const struct lost_point *lost = &health->lost_points.list[i];
        const struct slice unserved = lost_point_find_unserved(lost, collector->store);
        const bool is_unserved = unserved.len > 0;
        (void)name_point(slice_str(lost->id), culprit);
        findings_add(&collector->restricted, FINDING_POINT_LOST, is_unserved ? FINDING_CRITICAL : FINDING_WARNING,
                     culprit, "%s was deregistered %s ago because its lease expired%s%.*s", culprit,
                     format_duration(collector->time_ms - lost->time_ms).text,
                     is_unserved ? ", and no other point serves " : "", (int)unserved.len,
                     is_unserved ? (const char *)unserved.data : "");
    }
}

struct exposure_visit {
    struct collector *collector;
    uint32_t n;
};

/* A restore always opens an exposure, and a restarted point resolves its own with a scan, so both are warnings. */
static bool add_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    struct exposure_visit *visit = arg;
    char culprit[POINT_CULPRIT_SIZE] = "";
    const bool is_absent = exposure->kind == EXPOSURE_ABSENT;
    const bool is_expected = exposure->kind == EXPOSURE_RESTORE ||
                             (is_absent && lease_has_successor(visit->collector->store, exposure->point, 0));
    (void)cursor;
    if (exposure->kind == EXPOSURE_OBSERVED)
        return true;
    if (exposure->point.len > 0)
        (void)name_point(exposure->point, culprit);
    findings_add(&visit->collector->restricted, FINDING_EXPOSURE_OPEN, is_expected ? FINDING_WARNING : FINDING_CRITICAL,
                 culprit, "exposure %" PRIu64 " is open%s%s, so access may be usable without a grant: %.*s",
                 exposure->id, culprit[0] == '\0' ? "" : " at ", culprit, (int)exposure->reason.len,
                 exposure->reason.len > 0 ? (const char *)exposure->reason.data : "");
    return ++visit->n < FINDINGS_PER_KIND;
}

/* Adds the stopped check-only points. The running ones follow them in the list, and are in the tally of points. */
static bool add_stopped_point(void *arg, const struct exposure *exposure, struct slice cursor)
{
    struct exposure_visit *visit = arg;
    struct point running;
    char culprit[POINT_CULPRIT_SIZE] = "";
    (void)cursor;
    if (exposure->kind != EXPOSURE_CHECK_ONLY)
        return true;
    if (store_point_get(visit->collector->store, exposure->instance, &running))
        return false;
    if (exposure->point.len > 0)
        (void)name_point(exposure->point, culprit);
    findings_add(&visit->collector->restricted, FINDING_POINT_CHECK_ONLY, FINDING_NOTICE, culprit,
                 "%s was check-only and has stopped, so revocations of the grants that it allowed exit with code 7",
                 culprit[0] == '\0' ? "an enforcement point" : culprit);
    return ++visit->n < FINDINGS_PER_KIND;
}

/* Observing is intended, so it is only a notice while the point is registered. */
static bool add_observation(void *arg, const struct exposure *exposure, struct slice cursor)
{
    struct exposure_visit *visit = arg;
    char culprit[POINT_CULPRIT_SIZE] = "";
    const bool is_registered = exposure->point.len > 0 && exposure->revision == 0;
    (void)cursor;
    if (exposure->point.len > 0)
        (void)name_point(exposure->point, culprit);
    findings_add(&visit->collector->restricted, FINDING_POINT_OBSERVING,
                 is_registered ? FINDING_NOTICE : FINDING_WARNING, culprit,
                 "%s %s, so revocations exit with code 7, and no grant is needed for %.*s",
                 culprit[0] == '\0' ? "an enforcement point" : culprit,
                 !is_registered                                      ? "was observing and has stopped"
                 : exposure->cause == EXPOSURE_CAUSE_OBSERVING_POINT ? "only observes"
                                                                     : "has a proxy that may only observe",
                 (int)exposure->scope.len, (const char *)exposure->scope.data);
    return ++visit->n < FINDINGS_PER_KIND;
}

static void check_exposures(struct collector *collector)
{
    const struct store *store = collector->store;
    const uint32_t n_open = store_exposures_open(store), n_observed = store_exposures_observed(store);
    struct exposure_visit open = {collector, 0}, observed = {collector, 0}, stopped = {collector, 0};
    store_observation_list(store, slice_str("*"), add_observation, &observed);
    findings_count(&collector->restricted, FINDING_POINT_OBSERVING, FINDING_NOTICE, n_observed - observed.n);
    if (n_open > n_observed)
        store_exposure_list(store, &(struct exposure_selector){0}, (struct slice){0}, add_exposure, &open);
    findings_count(&collector->restricted, FINDING_EXPOSURE_OPEN, FINDING_CRITICAL, n_open - n_observed - open.n);
    /* This list may scan all points, so it is skipped unless there is a further record and the caller may read it. */
    if (collector->may_read_all && store_object_at(store, OBJECT_EXPOSURE, n_open) != NULL)
        store_exposure_list(store, &(struct exposure_selector){.include_check_only = true}, (struct slice){0},
                            add_stopped_point, &stopped);
}

/* After a restore, every revocation waits for the longest possible lease, which counts from the cluster's opening. */
static bool awaits_earlier_leases(const struct collector *collector)
{
    struct epoch_start start;
    return store_epoch_start(collector->store, &start) &&
           (start.opened_ms == 0 ||
            collector->time_ms - start.opened_ms <= LIMIT_LEASE_MS_MAX + LIMIT_GRACE_MS_MAX + REVOCATION_PENDING_MS);
}

static void check_revocations(struct collector *collector)
{
    struct barrier oldest;
    struct random_id instance;
    struct point point;
    uint32_t cursor = 0;
    char culprit[POINT_CULPRIT_SIZE] = "";
    if (!store_barrier_next_open(collector->store, 0, &oldest) ||
        collector->time_ms - oldest.time_ms <= REVOCATION_PENDING_MS)
        return;
    if (!oldest.untracked && oldest.revision != 0 &&
        store_barrier_next_waiting(collector->store, oldest.id, &cursor, &instance) &&
        store_point_get(collector->store, instance, &point))
        (void)name_point(point.id, culprit);
    findings_add(&collector->restricted, FINDING_REVOCATION_PENDING,
                 awaits_earlier_leases(collector) ? FINDING_WARNING : FINDING_CRITICAL, culprit,
                 "revocation %" PRIu64 " has been pending for %s%s%s", oldest.id,
                 format_duration(collector->time_ms - oldest.time_ms).text, culprit[0] == '\0' ? "" : " at ", culprit);
}

/* --- Probes ------------------------------------------------------------------------------------------------------- */

/* Evaluates the last report of one prober about one target, so that another prober cannot hide a failure. */
static void check_probe(struct collector *collector, const struct object *object)
{
    struct findings *findings = &collector->restricted;
    struct probe_report report;
    char culprit[FINDING_CULPRIT_SIZE];
    CHECK(lapse_is_ok(probe_report_decode(object->value, &report, NULL)));
    (void)snprintf(culprit, sizeof culprit, "target %.*s", (int)report.target.len, (const char *)report.target.data);
    const int64_t age_ms = collector->time_ms - (object->due_ms - LIMIT_REPORTED_TARGET_RETENTION_MS);
    const char *failure = report.violations > 0  ? "access after a revocation or expiry"
                          : report.bypasses > 0  ? "access without a grant"
                          : report.leftovers > 0 ? "a running statement after a revocation or expiry"
                                                 : NULL;
    if (failure != NULL)
        findings_add(findings, FINDING_PROBE_FAILED, FINDING_CRITICAL, culprit, "a probe has found %s at %s", failure,
                     culprit);
    else if (age_ms > PROBE_STALE_MS)
        findings_add(findings, FINDING_PROBE_INCONCLUSIVE, FINDING_WARNING, culprit,
                     "the prober of %s has not reported for %s", culprit, format_duration(age_ms).text);
    else if (report.unknown > 0)
        findings_add(findings, FINDING_PROBE_INCONCLUSIVE, FINDING_WARNING, culprit,
                     "the last report about %s has inconclusive tests (%u)", culprit, report.unknown);
}

static void check_probes(struct collector *collector)
{
    const struct object *object;
    for (uint32_t i = 0; (object = store_object_at(collector->store, OBJECT_PROBE_REPORT, i)) != NULL; i++)
        check_probe(collector, object);
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

static void add_role(void *arg, const struct role_expiry *expiry, enum store_role_problem problem)
{
    struct collector *collector = arg;
    struct findings *findings = &collector->restricted;
    const int64_t left_ms = expiry->expires_ms - collector->time_ms;
    char member[FINDING_CULPRIT_SIZE], roles[64] = "";
    CHECK(slice_to_cstr(expiry->member, member, sizeof member));
    for (uint32_t i = 0; i < expiry->n_roles; i++)
        (void)cstr_append(roles, sizeof roles, "%s%.*s", i == 0 ? "" : " and ", (int)expiry->roles[i].len,
                          (const char *)expiry->roles[i].data);
    if (problem == STORE_ROLE_EXPIRING && left_ms <= EXPIRY_WARNING_MS)
        findings_add(findings, FINDING_ROLE_EXPIRING, FINDING_WARNING, member, "the %s role of %s expires in %s", roles,
                     member, format_duration(left_ms).text);
    else if (problem == STORE_ROLE_EXPIRING)
        findings_add(findings, FINDING_ROLE_EXPIRING, FINDING_WARNING, member,
                     "the %s role of %s expires at the deadline of a recertification campaign", roles, member);
    else
        findings_add(findings, FINDING_ROLE_EXPIRED, problem == STORE_ROLE_EXPIRED ? FINDING_WARNING : FINDING_CRITICAL,
                     member, "the %s role of %s expired %s ago%s", roles, member, format_duration(-left_ms).text,
                     problem == STORE_ROLE_RETAINED ? ", and is retained only to prevent a lockout"
                     : problem == STORE_ROLE_VACANT ? ", and has no replacement"
                                                    : "");
}

/* --- Entry points ------------------------------------------------------------------------------------------------- */

static void check_all(struct collector *collector)
{
    const struct diagnosis *diagnosis = collector->diagnosis;
    diagnosis_add_findings(diagnosis, collector->findings);
    check_cluster(collector);
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        check_node(collector, &diagnosis->members[i]);
        check_webhook_sets(collector, &diagnosis->members[i]);
    }
    check_node_certificates(collector);
    check_crls(collector);
    check_versions(collector);
    check_backups(collector);
    check_audit_backup(collector);
    check_limits(collector);
    store_visit_full_shares(collector->store, LIMIT_QUOTA_BYTES, add_share, collector);
    check_exposures(collector);
    check_revocations(collector);
    check_points(collector);
    check_probes(collector);
    check_lifecycle(collector);
    check_webhooks(collector);
    check_offline_certificates(collector);
    store_visit_role_problems(collector->store, collector->time_ms, EXPIRY_WARNING_MS, add_role, collector);
}

void node_health_collect_findings(const struct node_health *health, const struct diagnosis *diagnosis, int64_t time_ms,
                                  bool may_read_all, struct findings *findings)
{
    struct collector collector = {.health = health,
                                  .store = context_store(health->context),
                                  .diagnosis = diagnosis,
                                  .time_ms = max_i64(time_ms, store_time_ms(context_store(health->context))),
                                  .may_read_all = may_read_all,
                                  .findings = findings};
    check_all(&collector);
    findings_merge(findings, &collector.restricted, collector.may_read_all);
    findings_free(&collector.restricted);
    findings_finish(findings);
}

void node_health_count_findings(const struct node_health *health)
{
    const struct store *store = context_store(health->context);
    struct diagnosis diagnosis;
    struct findings findings = {0};
    struct finding_metrics gauges = {0};
    struct collector collector = {.health = health,
                                  .store = store,
                                  .diagnosis = &diagnosis,
                                  .time_ms = max_i64(context_time_ms(health->context), store_time_ms(store)),
                                  .findings = &findings};
    _Static_assert(FINDING_KINDS * FINDING_SEVERITIES <= FINDING_METRICS_MAX, "all kinds fit");
    node_health_diagnose(health, &diagnosis);
    check_all(&collector);
    findings_merge(&findings, &collector.restricted, true); /* The counts name no user and no point. */
    for (int kind = 0; kind < FINDING_KINDS; kind++)
        for (int severity = 0; severity < FINDING_SEVERITIES; severity++)
            gauges.list[gauges.n++] = (struct finding_metric){finding_specs[kind].name, finding_severity_name(severity),
                                                              findings.counts[kind][severity]};
    member_metrics_set_findings(&gauges);
    findings_free(&collector.restricted);
    findings_free(&findings);
}
