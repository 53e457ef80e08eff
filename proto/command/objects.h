/* Objects: what governs requests and access (policies, locks, ...), few and small beside the grants. Each is a name and
 * the bytes of a lapse.v1 message; what they mean is known by the module of their kind (struct object_module).
 *
 *   kind -> sorted by name: [a][b][c]        due: a heap over all kinds
 *
 * A view shares the bytes: they never change; a change makes a new object. */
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
    OBJECT_STANDING_SCAN = 13,    /* lapse.v1.StandingScan, without changes */
    OBJECT_STANDING_FINDING = 14, /* lapse.v1.StandingFinding */
    OBJECT_HOLD = 15,
    OBJECT_HELD = 16,  /* lapse.v1.HeldPerson */
    OBJECT_MOVER = 17, /* store/lifecycle/movers.c */
    OBJECT_ROLE_EXPIRY = 18,
    OBJECT_SCIM_CLIENT = 19,
    OBJECT_SCIM_RESOURCE = 20,
    OBJECT_SCIM_MEMBER = 21, /* only a name, as the next: proto/policy/scim.h */
    OBJECT_SCIM_KEY = 22,
    OBJECT_LEAVER = 23,
    OBJECT_TASK = 24,
    OBJECT_TASK_MEMBER = 25,  /* only a name, "TASK PRINCIPAL": the agent or a helper */
    OBJECT_TASK_CARRIED = 26, /* the same as "PRINCIPAL TASK"; and " REQUESTER TASK" */
    OBJECT_CATALOG = 27,      /* lapse.v1.Catalog, by its point's id */
    OBJECT_EXPOSURE = 28,     /* lapse.v1.Exposure: store/enforcement/exposures.h */
    OBJECT_KINDS
};

struct object {
    enum object_kind kind;
    struct slice name;
    /* The bytes by kind. A point: its principal. Policy, Lock, Eligibility, Campaign, Review, Issuer, Login,
     * Account, ProbeReport: the lapse.v1 message. A hook: its revision, 8 bytes, big-endian. OBJECT_CLUSTER: see below. */
    struct slice value;
    int64_t due_ms; /* when its module must act on it; 0: never */
};

#define CLUSTER_OBJECTS_MAX 16
/* The names of OBJECT_CLUSTER, and the value under each. */
#define CLUSTER_EPOCH "epoch"               /* lapse.v1.EpochStart (proto/command/epoch.h) */
#define CLUSTER_RECOVERY_KEY "recovery-key" /* an Ed25519 public key, 32 bytes */
#define CLUSTER_TIME "clock"                /* lapse.v1.ClusterTime (proto/command/cluster_time.h) */
#define CLUSTER_FAR_NODES "far-nodes"       /* empty; its presence is the value: store_has_far_nodes */
#define CLUSTER_LIFECYCLE "lifecycle"       /* lapse.v1.LifecycleSettings */
#define CLUSTER_PREFERENCE "preference"     /* lapse.v1.LeaderPreference (proto/command/preference.h) */

/* Reads a webhook's revision. */
#define OBJECT_HOOK_BYTES 8
static inline uint64_t object_hook_revision(const struct object *hook)
{
    uint64_t revision = 0;
    for (int i = 0; i < OBJECT_HOOK_BYTES; i++)
        revision = revision << 8 | hook->value.data[i];
    return revision;
}

#endif
