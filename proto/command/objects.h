/* Objects, such as policies and locks, govern requests and access. Objects are few and small compared with the grants.
 * Each has a name and a value, which is usually an encoded lapse.v1 message. The module of its kind (struct
 * object_module) interprets the value.
 *
 * The objects of each kind are sorted by name, and one heap orders all objects by due time. Objects are immutable, so a
 * snapshot that is being written can share their bytes. A change creates a new object. */
#ifndef LAPSE_PROTO_COMMAND_OBJECTS_H
#define LAPSE_PROTO_COMMAND_OBJECTS_H

#include "base/bytes.h"

/* The numbers are those of the disk format. */
enum object_kind {
    OBJECT_POLICY = 1,
    OBJECT_LOCK = 2,
    OBJECT_ELIGIBILITY = 3,
    OBJECT_CAMPAIGN = 4,
    OBJECT_REVIEW = 5,
    OBJECT_HOOK = 6,
    OBJECT_CLUSTER = 7,
    OBJECT_ISSUER = 8,
    OBJECT_LOGIN = 9,
    OBJECT_ACCOUNT = 10,
    OBJECT_POINT_OWNER = 11,
    OBJECT_PROBE_REPORT = 12,
    OBJECT_STANDING_SCAN = 13,    /* lapse.v1.StandingScan without `changes`. */
    OBJECT_STANDING_FINDING = 14, /* lapse.v1.StandingFinding */
    OBJECT_HOLD = 15,
    OBJECT_HELD = 16,  /* lapse.v1.HeldPerson */
    OBJECT_MOVER = 17, /* See store/lifecycle/movers.c. */
    OBJECT_ROLE_EXPIRY = 18,
    OBJECT_SCIM_CLIENT = 19,
    OBJECT_SCIM_RESOURCE = 20,
    /* OBJECT_SCIM_MEMBER and OBJECT_SCIM_KEY have a name but no value (proto/policy/scim.h). */
    OBJECT_SCIM_MEMBER = 21,
    OBJECT_SCIM_KEY = 22,
    OBJECT_LEAVER = 23,
    OBJECT_TASK = 24,
    /* Has no value. The name "TASK PRINCIPAL" records that the principal is a subject in the task. */
    OBJECT_TASK_MEMBER = 25,
    OBJECT_TASK_CARRIED = 26, /* Finds a principal's tasks. The name is "PRINCIPAL TASK" or " REQUESTER TASK". */
    OBJECT_CATALOG = 27,      /* lapse.v1.Catalog, named by its point's ID. */
    OBJECT_EXPOSURE = 28,     /* lapse.v1.Exposure (store/enforcement/exposures.h). */
    /* lapse.v1.Lock: a lifted lock that an enforcement point may have missed. */
    OBJECT_LIFTED_LOCK = 29,
    OBJECT_EXPOSURE_SUMMARY = 30, /* See store/enforcement/exposure_summary.c. */
    /* lapse.v1.RoleExpiry: an assignment that has expired, until an operator decides. */
    OBJECT_EXPIRED_ROLE = 31,
    OBJECT_CERTIFICATE_NAME = 32, /* Has no value. See store/identity/certificate_names.c. */
    OBJECT_KINDS
};

struct object {
    enum object_kind kind;
    struct slice name;
    /* The value depends on the kind:
     * - OBJECT_POINT_OWNER: the point's principal.
     * - OBJECT_HOOK: the webhook's revision as 8 big-endian bytes.
     * - OBJECT_CLUSTER: the value that is documented with the object's CLUSTER_ name.
     * - Policy, Lock, Eligibility, Campaign, Review, Issuer, Login, Account and ProbeReport: the lapse.v1 message. */
    struct slice value;
    int64_t due_ms; /* When the `due` callback of the object's kind runs, for example to expire it; 0 means never. */
};

#define CLUSTER_OBJECTS_MAX 16
/* The names of the objects of kind OBJECT_CLUSTER, and their values. */
#define CLUSTER_EPOCH "epoch"               /* lapse.v1.EpochStart (proto/command/epoch.h) */
#define CLUSTER_RECOVERY_KEY "recovery-key" /* An Ed25519 public key of 32 bytes. */
#define CLUSTER_TIME "clock"                /* lapse.v1.ClusterTime (proto/command/cluster_time.h) */
#define CLUSTER_CLOCK_OFFSET "clock-offset" /* A struct u48 (store_clock_offset_ms). */
#define CLUSTER_DISTANT_NODES "far-nodes"   /* Empty; only its presence matters (store_has_distant_nodes). */
#define CLUSTER_LIFECYCLE "lifecycle"       /* lapse.v1.LifecycleSettings */
#define CLUSTER_PREFERENCE "preference"     /* lapse.v1.LeaderPreference (proto/command/preference.h) */

/* Size of a webhook's value. */
#define OBJECT_HOOK_BYTES 8
/* Returns the revision that a webhook's object stores. */
static inline uint64_t object_hook_revision(const struct object *hook)
{
    uint64_t revision = 0;
    for (int i = 0; i < OBJECT_HOOK_BYTES; i++)
        revision = revision << 8 | hook->value.data[i];
    return revision;
}

#endif
