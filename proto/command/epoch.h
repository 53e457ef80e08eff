/* How an epoch of a cluster started (lapse.v1.EpochStart). A restored cluster starts a new epoch, because its history
 * differs from the one that clients have seen. */
#ifndef LAPSE_PROTO_COMMAND_EPOCH_H
#define LAPSE_PROTO_COMMAND_EPOCH_H

#include "base/bytes.h"

/* Size of an Ed25519 signature. */
#define EPOCH_SIGNATURE_BYTES 64
#define RECOVERY_KEY_BYTES 32

/* The name of the pseudo-point that represents all points unknown to a restored cluster. The same name is the principal
 * that terminates grants during a restore. No certificate can have this name. */
#define RESTORE_PRINCIPAL "cluster:restore"

/* The start of an epoch. The slices point into memory that the struct does not own. */
struct epoch_start {
    struct slice cluster;
    uint64_t epoch;
    uint64_t revision; /* The last revision of the history that the epoch continues. */
    struct slice hash; /* The hash of the audit chain at that revision. */
    int64_t time_ms;
    int64_t opened_ms; /* When an operator opened the cluster; 0 while it serves only operators. */
    struct slice opened_by;
    struct slice signature; /* Empty if the epoch is unsigned. */
};

/* Returns the number of the epoch that follows `epoch`. The first epoch is 1. The upper 32 bits are the number of
 * minutes since 2020, and always exceed those of the previous epoch, so the later of two restores of one backup has the
 * higher number. The lower 32 bits are random, so that different epochs have different numbers. */
static inline uint64_t epoch_after(uint64_t epoch, int64_t wall_ms, uint32_t random)
{
    int64_t minutes = (wall_ms - 1577836800000) / 60000;
    uint64_t upper = (epoch >> 32) + 1;
    if (minutes > 0 && minutes < INT32_MAX && (uint64_t)minutes > upper)
        upper = (uint64_t)minutes;
    return upper << 32 | random;
}

#endif
