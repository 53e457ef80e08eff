/* Full disks. Commands that create access need a majority with room; commands that end access may use the remaining
 * space.
 *
 *   each node: is its reserve touched? --every 100 ms while it is--> SHORTAGE --> all members
 *
 *   the leader knows of   a majority with room, itself in it       it accepts everything
 *                         a majority with room, without itself     likewise, and hands over to one that has room
 *                         no such majority                         it refuses new access, and names the full nodes
 *
 * A report is valid for one second, so "there is room again" needs no frame. While one node's disk is full, a member
 * that has long been silent also counts as having no room: the full node is then needed for each change, and its space
 * has to last.
 *
 * Leadership does not bounce between two nearly full nodes: a node is not handed leadership for ten minutes after its
 * disk was full. */
#include "raft/replica/replica_internal.h"

#include <stdio.h>

#include "base/check.h"

#define WORD_US (1000ll * 1000)
/* A node that is started anew is back before that. */
#define SILENCE_US (10ll * 1000 * 1000)
#define FULL_LATELY_US (600ll * 1000 * 1000)
/* An attempt to hand over that comes to nothing costs callers an election timeout. */
#define RETRY_US (10ll * 1000 * 1000)

void replica_set_low_on_space(struct replica *replica, bool low)
{
    replica->low_on_space = low;
    if (!low || !replica->started || replica->stopped)
        return;
    const struct members *members = consensus_members(replica->core);
    replica->io.clock(replica->arg, &replica->now);
    for (uint32_t i = 0; i < members->n; i++) {
        struct message message = {.type = MESSAGE_SHORTAGE, .shortage = {.shortage = MESSAGE_SHORTAGE_DISK}};
        if (members->list[i].id != replica->options.node_id)
            replica_send(replica, members->list[i].id, &message);
    }
}

/* Of a member that was never heard: all zero. */
static struct peer peer_of(const struct replica *replica, uint64_t id)
{
    for (uint32_t i = 0; i < replica->n_peers; i++)
        if (replica->peers[i].id == id)
            return replica->peers[i];
    return (struct peer){.id = id};
}

/* --- What makes new access --- */

enum room { HAS_ROOM, IS_FULL, IS_SILENT };

static enum room room_of(const struct replica *replica, uint64_t id)
{
    if (id == replica->options.node_id)
        return replica->low_on_space ? IS_FULL : HAS_ROOM;
    const struct peer peer = peer_of(replica, id);
    if (peer.full_us != 0 && replica->now.boot_us - peer.full_us < WORD_US)
        return IS_FULL;
    /* Only a leader hears from everybody, once it leads. */
    int64_t heard_us = peer.heard_us > replica->leading_since_us ? peer.heard_us : replica->leading_since_us;
    return replica->state == REPLICA_LEADER && replica->now.boot_us - heard_us >= SILENCE_US ? IS_SILENT : HAS_ROOM;
}

/* With each write: no more than counting. */
static bool is_refused(const struct replica *replica)
{
    const struct members *members = consensus_members(replica->core);
    uint32_t n = 0, n_room = 0, n_full = 0;
    for (uint32_t i = 0; i < members->n; i++) {
        if (members->list[i].role != REPLICA_VOTER)
            continue;
        enum room room = room_of(replica, members->list[i].id);
        n++;
        n_room += room == HAS_ROOM;
        n_full += room == IS_FULL;
    }
    return n_full > 0 && 2 * n_room <= n;
}

bool replica_short_of_space(const struct replica *replica, char *who, size_t size)
{
    const struct members *members = consensus_members(replica->core);
    size_t len = 0;
    who[0] = '\0';
    if (!is_refused(replica))
        return false;
    for (uint32_t i = 0; i < members->n && len < size; i++) {
        enum room room = room_of(replica, members->list[i].id);
        if (members->list[i].role != REPLICA_VOTER || room == HAS_ROOM)
            continue;
        len += (size_t)snprintf(who + len, size - len, "%snode %llu %s", len == 0 ? "" : ", ",
                                (unsigned long long)members->list[i].id,
                                room == IS_FULL ? "is low on disk space" : "doesn't answer");
    }
    return true;
}

lapse_result replica_space_admits(const struct replica *replica, struct lapse_error *error)
{
    char who[REPLICA_SPACE_SIZE];
    if (replica->state != REPLICA_LEADER || !is_refused(replica))
        return lapse_ok();
    (void)replica_short_of_space(replica, who, sizeof who);
    return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                      "%s: only what ends or denies access is accepted until there is more room", who);
}

/* --- Who leads --- */

bool replica_space_was_full(const struct replica *replica, const struct peer *peer)
{
    return peer->full_us != 0 && replica->now.boot_us - peer->full_us < FULL_LATELY_US;
}

/* The voter with room that has the most of the log; 0: none. */
static uint64_t successor(const struct replica *replica)
{
    const struct members *members = consensus_members(replica->core);
    uint64_t best = 0, most = 0;
    for (uint32_t i = 0; i < members->n; i++) {
        const struct peer peer = peer_of(replica, members->list[i].id);
        uint64_t match = consensus_match(replica->core, peer.id);
        bool answers = peer.id != replica->options.node_id && replica->now.boot_us - peer.heard_us < WORD_US;
        if (members->list[i].role != REPLICA_VOTER || !answers || replica_space_was_full(replica, &peer) ||
            match <= most)
            continue;
        best = peer.id;
        most = match;
    }
    return best;
}

void replica_space_look(struct replica *replica)
{
    int64_t now_us = replica->now.boot_us;
    /* All who are full have said so by then. */
    bool may_know = replica->state == REPLICA_LEADER && now_us - replica->leading_since_us >= WORD_US;
    if (!replica->low_on_space || !may_know || now_us < replica->space_retry_us || is_refused(replica))
        return;
    uint64_t to = successor(replica);
    replica->space_retry_us = now_us + RETRY_US;
    /* Refused while it hands over already: somebody has asked it to. */
    lapse_result begun = to == 0 ? lapse_ok() : replica_transfer(replica, to, NULL);
    (void)begun;
}
