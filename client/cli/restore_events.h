/* Classifies the audit events that a restored cluster lacks, and collects the changes that they describe. Each event
 * type has one of three classes:
 *
 *   reapplied   The event only removes access, so repeating it cannot remove access that was meant to remain.
 *   listed      The event may restrict access, but only an operator can repeat it safely.
 *   harmless    Its loss gives no user more access, or other events have its effects.
 *
 * restore_replay.c compares the collected changes with the cluster, which decides the class of some variants. */
#ifndef LAPSE_CLIENT_CLI_RESTORE_EVENTS_H
#define LAPSE_CLIENT_CLI_RESTORE_EVENTS_H

#include "client/audit/auditor/audit_event.h"

/* Each set is a JSON object whose keys are names. */
enum restore_set {
    CHANGES_LOCKS, /* The latest event of each lock. */
    /* The logins that were terminated, by subject. Each value is later replaced by the latest possible expiry of the
     * login's certificate. */
    CHANGES_LOGOUTS,
    CHANGES_REMOVED_ELIGIBILITIES,
    CHANGES_REMOVED_ACCOUNTS,
    CHANGES_REMOVED_ISSUERS,
    CHANGES_GRANTS,           /* Grants that have ended. */
    CHANGES_ROLES,            /* The latest roles of each member. */
    CHANGES_ROLE_EXPIRIES,    /* The owner and expiry of each member's roles, if the roles have any. */
    CHANGES_CERTIFICATIONS,   /* The eligibilities whose latest change is a certification. */
    CHANGES_CAMPAIGNS,        /* The latest event of each campaign. */
    CHANGES_BULK_REVOCATIONS, /* The reasons of the bulk revocations that had not completed. */
    CHANGES_POLICIES,         /* The latest event of each policy, as encoded bytes. */
    /* The comparison with the cluster fills the next three sets. */
    CHANGES_LOST_ROLES,
    CHANGES_SHORTENED_ROLES,
    CHANGES_SHORTENED_ELIGIBILITIES,
    CHANGES_REQUIRED, /* Descriptions of the listed changes that keep the cluster closed. */
    CHANGES_OPTIONAL, /* Descriptions of the listed changes whose loss gives no user more access. */
    RESTORE_SETS
};

struct restore_changes {
    json_t *sets[RESTORE_SETS];
    bool has_live_grants;   /* The restored cluster has grants, and may thus have tasks. */
    int64_t certificate_ms; /* The longest lifetime of login certificates that an issuer was given. */
};

/* Returns an empty collection, which the caller frees. */
struct restore_changes restore_changes_new(bool has_live_grants);
void restore_changes_clear(struct restore_changes *changes);
void restore_changes_free(struct restore_changes *changes);

/* Adds the next missing record. `event` is its JSON form, to whose members the sets keep references. */
void restore_changes_add(struct restore_changes *changes, const struct lapse_audit_record *record, const json_t *event);
/* Adds the description "TYPE NAME" to CHANGES_REQUIRED or CHANGES_OPTIONAL. */
void restore_changes_list(struct restore_changes *changes, enum restore_set set, const char *type, const char *name);

#endif
