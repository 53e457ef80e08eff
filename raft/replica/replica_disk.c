/* A disk that hangs: writes of the log neither come back nor fail (a lost path to storage in the network, a dying SSD).
 *
 *   works --none of those that wait comes back for `disk_hangs_ms`--> hangs --one comes back--> works
 *
 * A leader needs its own disk the least: entries that the others have on their disks are committed. So its callers
 * notice nothing. But everything that it could not write stays in its memory, without limit, whereas a follower is sent
 * no more than a window. So the leader hands over to the voter whose disk has the most entries, and does so again if it
 * is ever re-elected.
 *
 * It does so only once the others have committed without it. If they can't, no other node could be elected, since this
 * node can't write down its vote; and a leader without a disk still confirms reads and leases. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"

/* Longer gaps between two looks are pauses of the whole process, its disk threads included: no disk's fault. */
#define GAP_US_MAX (100ll * 1000)
/* While it hands over, a leader takes no writes, for an election timeout if that comes to nothing. */
#define RETRY_US (1000ll * 1000)

bool replica_disk_hangs(const struct replica *replica)
{
    return replica->disk.stalled_us >= (int64_t)replica->options.disk_hangs_ms * 1000;
}

/* 0: none has more than this node. */
static uint64_t voter_with_most(const struct replica *replica)
{
    const struct members *members = consensus_members(replica->core);
    uint64_t best = 0, most = consensus_match(replica->core, replica->options.node_id);
    for (uint32_t i = 0; i < members->n; i++) {
        uint64_t match = consensus_match(replica->core, members->list[i].id);
        if (members->list[i].role != REPLICA_VOTER || match <= most)
            continue;
        best = members->list[i].id;
        most = match;
    }
    return best;
}

void replica_disk_look(struct replica *replica)
{
    struct disk_watch *disk = &replica->disk;
    int64_t passed_us = replica->now.boot_us - disk->looked_us;
    disk->looked_us = replica->now.boot_us;
    if (disk->unfinished == 0)
        return;
    disk->stalled_us += passed_us < GAP_US_MAX ? passed_us : GAP_US_MAX;
    if (replica->state != REPLICA_LEADER || !replica_disk_hangs(replica))
        return;
    uint64_t own = consensus_match(replica->core, replica->options.node_id), to = voter_with_most(replica);
    if (to == 0 || consensus_commit(replica->core) <= own || replica->now.boot_us < disk->retry_us)
        return;
    disk->retry_us = replica->now.boot_us + RETRY_US;
    /* Refused while it hands over already: somebody has asked it to. */
    lapse_result begun = replica_transfer(replica, to, NULL);
    (void)begun;
}
