#include "node/health/findings.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"

#define DOCS "docs/operations/"

/* clang-format off */
const struct finding_spec finding_specs[FINDING_KINDS] = {
    [FINDING_NO_QUORUM] = {"no_quorum", "quorum",
        "Start the other nodes, or restore the connections between them: " DOCS "alerts.md#lapseclusterdown"},
    [FINDING_NODE_UNREACHABLE] = {"node_unreachable", "member",
        "Start the node, or check its peer port and the firewalls. If the node is lost: " DOCS "replace-node.md"},
    [FINDING_NODE_DEGRADED] = {"node_degraded", "latency",
        "Check that node's process, storage, CPU and network: " DOCS "alerts.md#lapsenodedegraded"},
    [FINDING_LINK_DOWN] = {"link_down", "peers",
        "Stop no node. Check the firewalls and routes between these nodes: " DOCS "alerts.md#lapsepeerunreachable"},
    [FINDING_TWO_VOTERS] = {"two_voters", "voters",
        "Add a third node: " DOCS "replace-node.md"},
    [FINDING_NODE_LEASE_LOST] = {"node_lease_lost", "lease",
        "Check that node's connection to the leader: " DOCS "alerts.md#lapsenodeleaselost"},
    [FINDING_FILES_MISSING] = {"files_missing", "disk",
        "Stop no node. Take a backup, and then replace that node: " DOCS "incidents.md#files-were-deleted"},
    [FINDING_AUDIT_UNWRITABLE] = {"audit_unwritable", "audit",
        "Check that node's log and its storage. If its disk is full: " DOCS "audit-storage.md#free-a-full-disk"},
    [FINDING_AUDIT_BLOCKED] = {"audit_blocked", "audit",
        "Repair the storage of at least one node: " DOCS "audit-storage.md#no-node-can-write"},
    [FINDING_AUDIT_INCOMPLETE] = {"audit_incomplete", "audit",
        "Stop or remove no node until it has them: " DOCS "audit-storage.md#recover-missing-or-damaged-records"},
    [FINDING_AUDIT_LOST] = {"audit_lost", "audit",
        "Keep your audit backups, and notify the auditors: " DOCS "audit-storage.md#lost-records"},
    [FINDING_AUDIT_CORRUPT] = {"audit_corrupt", "audit",
        "Find out what was changed, and then restart the node: " DOCS "alerts.md#lapseauditcorrupt"},
    [FINDING_AUDIT_DISPUTED] = {"audit_disputed", "audit",
        "Find out which node's data was modified: " DOCS "alerts.md#lapseauditdisputed"},
    [FINDING_HISTORY_LOST] = {"history_lost", "history",
        "Find out why the nodes were rolled back: docs/guides/enforcement.md#recover-from-a-history-mismatch"},
    [FINDING_DISKS_FULL] = {"disks_full", "disk",
        "Free up disk space: " DOCS "incidents.md#a-disk-is-full"},
    [FINDING_DISK_LOW] = {"disk_low", "disk",
        "Free up disk space: " DOCS "incidents.md#a-disk-is-full"},
    [FINDING_DISK_FILLING] = {"disk_filling", "disk",
        "Enlarge the disk, or limit the audit log: " DOCS "alerts.md#a-disk-is-filling-up"},
    [FINDING_DISK_COPY_ON_WRITE] = {"disk_copy_on_write", "disk",
        "Move the data directory to ext4 or XFS: " DOCS "replace-node.md#move-a-data-directory"},
    [FINDING_MEMORY_LOW] = {"memory_low", "memory",
        "Give that node more memory, or stop it if the other nodes are healthy: "
        DOCS "troubleshooting.md#memory-pressure"},
    [FINDING_TIME_UNVERIFIED] = {"time_unverified", "clock",
        "Correct the nodes' clocks, or run `lapse cluster set-time`: " DOCS "incidents.md#clocks-are-wrong"},
    [FINDING_CLOCK_OFFSET] = {"clock_offset", "clock",
        "Check the time synchronization of all nodes: " DOCS "clocks.md#wrong-clocks"},
    [FINDING_CLUSTER_CLOSED] = {"cluster_closed", "restore",
        "When the old nodes are stopped, run `lapse cluster open`."},
    [FINDING_CERTIFICATE_EXPIRING] = {"certificate_expiring", "certificate",
        "Renew or replace the certificate: " DOCS "certificates.md"},
    [FINDING_CERTIFICATE_REJECTED] = {"certificate_rejected", "certificate",
        "Correct the files that the node's log names: " DOCS "certificates.md#rejected-certificates"},
    [FINDING_CRL_BEHIND] = {"crl_behind", "certificate",
        "Install the newest CA file on that node: " DOCS "certificates.md#older-crls"},
    [FINDING_CA_FILE_OUTDATED] = {"ca_file_outdated", "certificate",
        "Restore the missing CRL in that node's CA file: " DOCS "certificates.md#older-crls"},
    [FINDING_POINT_SILENT] = {"point_silent", "point",
        "Check the point's process, and its connection to the nodes. `lapse points` shows the state of each point."},
    [FINDING_POINT_CANNOT_SERVE] = {"point_cannot_serve", "point",
        "Check the point's log and the resource that it guards. `lapse points` shows the state of each point."},
    [FINDING_POINT_UNKNOWN] = {"point_unknown", "point",
        "Reconnect the nodes, or finish their upgrade. `lapse points` shows the state of each point."},
    [FINDING_POINT_LOST] = {"point_lost", "point",
        "Restart the point. If it was removed on purpose, revoke the grants in its scope, and wait up to an hour."},
    [FINDING_POINT_CHECK_ONLY] = {"point_check_only", "point",
        "Let the point terminate sessions, or verify each revocation at the resource: docs/concepts/sessions.md"},
    [FINDING_POINT_OBSERVING] = {"point_observing", "point",
        "Switch the proxy and then the agent to enforcing: docs/concepts/observing.md"},
    [FINDING_POINT_BLOCKS_RETENTION] = {"point_blocks_retention", "point",
        "Terminate the sessions that the point cannot close (`lapse exposures`), or restart the point."},
    [FINDING_POINT_SINGLE_NODE] = {"point_single_node", "point",
        "List one address for each node in the point's cluster.endpoints, and check the firewalls: "
        "docs/concepts/failover.md#nat-and-proxies"},
    [FINDING_EXPOSURE_OPEN] = {"exposure_open", "exposure",
        "List the exposures with `lapse exposures`, and resolve them: " DOCS "exposures.md"},
    [FINDING_REVOCATION_PENDING] = {"revocation_pending", "revocation",
        "List the points that have not confirmed it with `lapse barrier`: " DOCS "alerts.md#lapserevocationopen"},
    [FINDING_PROBE_FAILED] = {"probe_failed", "probe",
        "Block the access path, and find the cause with `lapse report`: docs/guides/probe.md#respond-to-a-failed-test"},
    [FINDING_PROBE_INCONCLUSIVE] = {"probe_inconclusive", "probe",
        "Read the prober's log, or run `lapse probe --once`: " DOCS "alerts.md#lapseprobeinconclusive"},
    [FINDING_CHANGE_HELD] = {"change_held", "lifecycle",
        "Review the holds with `lapse lifecycle show`: " DOCS "alerts.md#a-change-is-held"},
    [FINDING_LAST_OPERATOR_DISABLED] = {"last_operator_disabled", "lifecycle",
        "Assign the role operator to another user: " DOCS "alerts.md#the-last-operator-is-disabled"},
    [FINDING_SCIM_UNMATCHED] = {"scim_unmatched", "lifecycle",
        "Correct the mapping of externalId at the identity provider: " DOCS "alerts.md#a-scim-user-matches-no-account"},
    [FINDING_WEBHOOK_FAILING] = {"webhook_failing", "webhook",
        "Check the receiver, and the webhook's URL and credentials: " DOCS "alerts.md#lapsewebhookfailing"},
    [FINDING_WEBHOOK_SKIPPED] = {"webhook_skipped", "webhook",
        "Retrieve the event with `lapse audit query`: " DOCS "alerts.md#lapsewebhookeventsdropped"},
    [FINDING_ROLE_EXPIRING] = {"role_expiring", "role",
        "If the role is still needed, another operator must extend it with `lapse cluster roles certify`."},
    [FINDING_ROLE_EXPIRED] = {"role_expired", "role",
        "Another operator must assign the role again with `lapse cluster roles set`, or confirm its removal: "
        DOCS "monitoring.md#expired-roles"},
    [FINDING_LIMIT_USED] = {"limit_used", "limit",
        "Remove unneeded entries: " DOCS "alerts.md#a-limit-is-nearly-reached"},
    [FINDING_QUOTA_USED] = {"quota_used", "limit",
        "If the load is legitimate, add the requester to limits.bulk-requesters on all nodes, and reload them: "
        DOCS "alerts.md#lapsequotanearlyused"},
    [FINDING_SHARE_USED] = {"share_used", "limit",
        "Remove unneeded entries, or spread them over more names: " DOCS "alerts.md#a-limit-is-nearly-reached"},
    [FINDING_BACKUP_MISSING] = {"backup_missing", "backup",
        "Schedule a nightly backup: " DOCS "backup.md"},
    [FINDING_BACKUP_OLD] = {"backup_old", "backup",
        "Check the log of the backup job: " DOCS "alerts.md#lapsebackupold"},
    [FINDING_AUDIT_BACKUP_MISSING] = {"audit_backup_missing", "backup",
        "Schedule `lapse audit backup`, and confirm each copy with --confirm: " DOCS "backup.md"},
    [FINDING_AUDIT_BACKUP_OLD] = {"audit_backup_old", "backup",
        "Check the log of the audit backup job: " DOCS "alerts.md#lapseauditbackupold"},
    [FINDING_NO_RECOVERY_KEY] = {"no_recovery_key", "restore",
        "The key cannot be added later. If the cluster is new, create it again with a key: " DOCS "install.md"},
    [FINDING_NO_POLICY] = {"no_policy", "policy",
        "To restrict this, run: lapse policy example --starter >starter.yaml && lapse policy apply starter.yaml"},
    [FINDING_WEBHOOKS_DIFFER] = {"webhooks_differ", "webhook",
        "Install the same webhook file on every node, and reload the nodes: docs/guides/webhooks.md"},
    [FINDING_VERSIONS_DIFFER] = {"versions_differ", "version",
        "Finish the upgrade: " DOCS "upgrade.md"},
    [FINDING_UPGRADE_PENDING] = {"upgrade_pending", "version",
        "When you no longer need to roll back, raise the feature level: lapse cluster upgrade"},
    [FINDING_RESTRICTED] = {"restricted", "health",
        "Ask an operator to run `lapse cluster status`."},
};
/* clang-format on */

const char *finding_severity_name(enum finding_severity severity)
{
    static const char *const names[FINDING_SEVERITIES] = {"notice", "warning", "critical"};
    return names[severity];
}

/* Copies a summary into `out`, and truncates it at a character boundary if it does not fit. */
static void finding_copy_summary(const char *summary, char *out, size_t size)
{
    const uint8_t *start = (const uint8_t *)summary, *end = start + strnlen(summary, size - 1);
    size_t len = 0, step;
    uint32_t code;
    while (start + len < end && (step = utf8_decode(start + len, end, &code)) != 0)
        len += step;
    memcpy(out, summary, len);
    out[len] = '\0';
}

static struct finding *append_finding(struct findings *findings, enum finding_kind kind, enum finding_severity severity)
{
    ARRAY_GROW(findings->list, findings->n, findings->capacity);
    findings->list[findings->n] = (struct finding){.kind = kind, .severity = severity};
    return &findings->list[findings->n++];
}

static uint32_t count_listed(const struct findings *findings, enum finding_kind kind, enum finding_severity severity)
{
    uint32_t n = 0;
    for (size_t i = 0; i < findings->n; i++)
        n += findings->list[i].kind == kind && findings->list[i].severity == severity;
    return n;
}

static void add_formatted(struct findings *findings, enum finding_kind kind, enum finding_severity severity,
                          const char *culprit, const char *format, va_list arguments) LAPSE_PRINTF(5, 0);
static void add_formatted(struct findings *findings, enum finding_kind kind, enum finding_severity severity,
                          const char *culprit, const char *format, va_list arguments)
{
    char summary[FINDING_SUMMARY_SIZE];
    findings->counts[kind][severity]++;
    if (count_listed(findings, kind, severity) == FINDINGS_PER_KIND)
        return;
    struct finding *finding = append_finding(findings, kind, severity);
    CHECK(slice_to_cstr(slice_str(culprit), finding->culprit, sizeof finding->culprit));
    (void)vsnprintf(summary, sizeof summary, format, arguments);
    finding_copy_summary(summary, finding->summary, sizeof finding->summary);
}

void findings_add(struct findings *findings, enum finding_kind kind, enum finding_severity severity,
                  const char *culprit, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    add_formatted(findings, kind, severity, culprit, format, arguments);
    va_end(arguments);
}

void findings_add_node(struct findings *findings, enum finding_kind kind, enum finding_severity severity, uint64_t id,
                       const char *format, ...)
{
    char culprit[32];
    va_list arguments;
    (void)snprintf(culprit, sizeof culprit, "node %" PRIu64, id);
    va_start(arguments, format);
    add_formatted(findings, kind, severity, culprit, format, arguments);
    va_end(arguments);
}

void findings_count(struct findings *findings, enum finding_kind kind, enum finding_severity severity, uint32_t n)
{
    findings->counts[kind][severity] += n;
}

void findings_merge(struct findings *findings, const struct findings *restricted, bool may_read)
{
    if (!may_read) {
        if (!findings_are_healthy(restricted))
            findings_add(findings, FINDING_RESTRICTED, FINDING_WARNING, "",
                         "there are problems that only operators and auditors may read");
        return;
    }
    for (size_t i = 0; i < restricted->n; i++)
        *append_finding(findings, restricted->list[i].kind, restricted->list[i].severity) = restricted->list[i];
    for (int kind = 0; kind < FINDING_KINDS; kind++)
        for (int severity = 0; severity < FINDING_SEVERITIES; severity++)
            findings->counts[kind][severity] += restricted->counts[kind][severity];
}

void findings_finish(struct findings *findings)
{
    struct findings sorted = {0};
    for (int severity = FINDING_CRITICAL; severity >= FINDING_NOTICE; severity--) {
        for (size_t i = 0; i < findings->n; i++)
            if ((int)findings->list[i].severity == severity)
                *append_finding(&sorted, findings->list[i].kind, severity) = findings->list[i];
        for (int kind = 0; kind < FINDING_KINDS; kind++) {
            const uint32_t unlisted = findings->counts[kind][severity] - count_listed(findings, kind, severity);
            if (unlisted > 0)
                (void)snprintf(append_finding(&sorted, kind, severity)->summary, FINDING_SUMMARY_SIZE,
                               "%u more finding%s of the kind %s", unlisted, unlisted == 1 ? "" : "s",
                               finding_specs[kind].name);
        }
    }
    memcpy(sorted.counts, findings->counts, sizeof sorted.counts);
    findings_free(findings);
    *findings = sorted;
}

bool findings_are_healthy(const struct findings *findings)
{
    for (int kind = 0; kind < FINDING_KINDS; kind++)
        if (findings->counts[kind][FINDING_WARNING] > 0 || findings->counts[kind][FINDING_CRITICAL] > 0)
            return false;
    return true;
}

void findings_free(struct findings *findings)
{
    free(findings->list);
    *findings = (struct findings){0};
}
