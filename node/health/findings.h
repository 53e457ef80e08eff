/* The cluster's definition of health. A finding is one problem, with a severity, a culprit and a remedy.
 *
 *   diagnosis.c      members, quorum, lost audit records  --.
 *   checks.c         disks, certificates, points, roles   --+--> struct findings --> StatusResponse.findings, .verdict
 *
 * `lapse cluster status`, `lapse cluster check` and the console display these findings, and do not evaluate the figures
 * themselves. The alerts use their counts, in the metric lapse_findings. Each kind of finding is one row in findings.c,
 * one in docs/operations/monitoring.md#findings, and a check that adds it. The functions perform no I/O. */
#ifndef LAPSE_NODE_HEALTH_FINDINGS_H
#define LAPSE_NODE_HEALTH_FINDINGS_H

#include "base/bytes.h"
#include "base/limits.h"

/* Maximum number of culprits that are named for one kind and severity. It is enough to name every node. */
#define FINDINGS_PER_KIND LIMIT_PEERS
#define FINDING_CULPRIT_SIZE (LIMIT_PRINCIPAL + 1)
#define FINDING_SUMMARY_SIZE 512

enum finding_severity {
    FINDING_NOTICE,   /* The installation is incomplete or has a limitation. The cluster counts as healthy. */
    FINDING_WARNING,  /* Harm is predicted, or the state is unknown. */
    FINDING_CRITICAL, /* Harm has occurred or is imminent. */
    FINDING_SEVERITIES
};

enum finding_kind {
    FINDING_NO_QUORUM,
    FINDING_NODE_UNREACHABLE,
    FINDING_NODE_DEGRADED,
    FINDING_LINK_DOWN,
    FINDING_TWO_VOTERS,
    FINDING_NODE_LEASE_LOST,
    FINDING_FILES_MISSING,
    FINDING_AUDIT_UNWRITABLE,
    FINDING_AUDIT_BLOCKED,
    FINDING_AUDIT_INCOMPLETE,
    FINDING_AUDIT_LOST,
    FINDING_AUDIT_CORRUPT,
    FINDING_AUDIT_DISPUTED,
    FINDING_HISTORY_LOST,
    FINDING_DISKS_FULL,
    FINDING_DISK_LOW,
    FINDING_DISK_FILLING,
    FINDING_DISK_COPY_ON_WRITE,
    FINDING_MEMORY_LOW,
    FINDING_TIME_UNVERIFIED,
    FINDING_CLOCK_OFFSET,
    FINDING_CLUSTER_CLOSED,
    FINDING_CERTIFICATE_EXPIRING,
    FINDING_CERTIFICATE_REJECTED,
    FINDING_CRL_BEHIND,
    FINDING_CA_FILE_OUTDATED,
    FINDING_POINT_SILENT,
    FINDING_POINT_CANNOT_SERVE,
    FINDING_POINT_UNKNOWN,
    FINDING_POINT_LOST,
    FINDING_POINT_CHECK_ONLY,
    FINDING_POINT_OBSERVING,
    FINDING_POINT_BLOCKS_RETENTION,
    FINDING_POINT_SINGLE_NODE,
    FINDING_EXPOSURE_OPEN,
    FINDING_REVOCATION_PENDING,
    FINDING_PROBE_FAILED,
    FINDING_PROBE_INCONCLUSIVE,
    FINDING_CHANGE_HELD,
    FINDING_LAST_OPERATOR_DISABLED,
    FINDING_SCIM_UNMATCHED,
    FINDING_WEBHOOK_FAILING,
    FINDING_WEBHOOK_SKIPPED,
    FINDING_ROLE_EXPIRING,
    FINDING_ROLE_EXPIRED,
    FINDING_LIMIT_USED,
    FINDING_QUOTA_USED,
    FINDING_SHARE_USED,
    FINDING_BACKUP_MISSING,
    FINDING_BACKUP_OLD,
    FINDING_AUDIT_BACKUP_MISSING,
    FINDING_AUDIT_BACKUP_OLD,
    FINDING_NO_RECOVERY_KEY,
    FINDING_NO_POLICY,
    FINDING_WEBHOOKS_DIFFER,
    FINDING_VERSIONS_DIFFER,
    FINDING_UPGRADE_PENDING,
    FINDING_RESTRICTED,
    FINDING_KINDS
};

struct finding_spec {
    const char *name, *category, *remedy; /* As in lapse.v1.Finding. */
};
extern const struct finding_spec finding_specs[FINDING_KINDS];

struct finding {
    enum finding_kind kind;
    enum finding_severity severity;
    char culprit[FINDING_CULPRIT_SIZE]; /* For example "node 2" or "point web"; empty for the whole cluster. */
    char summary[FINDING_SUMMARY_SIZE];
};

/* A list of findings. Initialize it with zeros, and release it with findings_free. */
struct findings {
    struct finding *list;
    size_t n, capacity;
    uint32_t counts[FINDING_KINDS][FINDING_SEVERITIES]; /* Includes the findings that are not in the list. */
};

/* Adds a finding, or only counts it if FINDINGS_PER_KIND of its kind and severity are listed. A summary that is too
 * long is truncated at a character boundary. */
void findings_add(struct findings *findings, enum finding_kind kind, enum finding_severity severity,
                  const char *culprit, const char *format, ...) LAPSE_PRINTF(5, 6);
/* Like findings_add, with the culprit "node ID". */
void findings_add_node(struct findings *findings, enum finding_kind kind, enum finding_severity severity, uint64_t id,
                       const char *format, ...) LAPSE_PRINTF(5, 6);
/* Counts `n` findings whose culprits the caller cannot name. */
void findings_count(struct findings *findings, enum finding_kind kind, enum finding_severity severity, uint32_t n);
/* Adds the findings of `restricted`, which only operators and auditors may read. Unless `may_read`, they are replaced
 * by one finding without details, so that no caller receives a false verdict of health. */
void findings_merge(struct findings *findings, const struct findings *restricted, bool may_read);
/* Adds one finding for the unlisted ones of each kind and severity, and sorts the list with the most severe first.
 * Findings of equal severity keep their order. Call it once, after the last addition. */
void findings_finish(struct findings *findings);
/* Returns true if no finding is more severe than a notice. */
bool findings_are_healthy(const struct findings *findings);
void findings_free(struct findings *findings);

/* Returns the value of Finding.severity, which is a static string. */
const char *finding_severity_name(enum finding_severity severity);

#endif
