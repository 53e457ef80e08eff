#include "raft/replica/sender.h"

#include "base/minmax.h"

#define PIECE_BYTES (1024u * 1024)
#define PIECE_ENTRIES 4096u
/* Maximum size of the entries that a follower has not acknowledged, which it must hold in memory until they are
 * synced. */
#define UNSYNCED_BYTES_MAX (8u * 1024 * 1024)
/* After this many consecutive rejections, the follower's log has diverged. libraft then searches for the matching index
 * one entry at a time, so only one entry is sent per attempt. */
#define SEARCH_REJECTIONS 2u

void sender_reset(struct sender *sender, uint64_t term)
{
    *sender = (struct sender){.term = term};
}

static struct sender_peer *find_peer(struct sender *sender, uint64_t id)
{
    for (uint32_t i = 0; i < sender->n; i++) {
        if (sender->peers[i].id == id)
            return &sender->peers[i];
    }
    return NULL;
}

static struct sender_peer *find_or_add_peer(struct sender *sender, uint64_t id)
{
    struct sender_peer *peer = find_peer(sender, id);
    if (peer != NULL)
        return peer;
    /* The table is full, so some of its followers were removed from the cluster in this term. Resetting it is safe,
     * because libraft requests the entries again. */
    if (sender->n == LIMIT_PEERS)
        sender_reset(sender, sender->term);
    peer = &sender->peers[sender->n++];
    *peer = (struct sender_peer){.id = id};
    return peer;
}

void sender_hint(struct sender *sender, uint64_t to, uint64_t index, uint64_t index_term, uint64_t up_to,
                 uint64_t stamp)
{
    struct sender_peer *peer = find_or_add_peer(sender, to);
    peer->heartbeat = true;
    peer->anchor = index;
    peer->anchor_term = index_term;
    if (up_to == index)
        return;
    if (peer->next == 0) {
        peer->next = peer->first = index + 1;
        peer->reset_stamp = stamp;
    }
    peer->want = up_to;
}

void sender_result(struct sender *sender, uint64_t from, uint64_t rejected, uint64_t echo)
{
    struct sender_peer *peer = find_peer(sender, from);
    if (peer == NULL || echo <= peer->reset_stamp)
        return;
    if (rejected == 0) {
        peer->rejections = 0;
    } else if (rejected > peer->match) {
        peer->rejections += peer->next != 0;
        peer->is_catching_up = true;
        peer->next = 0;
    }
}

static void fill_piece(struct sender_peer *peer, struct sender_piece *piece, uint64_t index, uint64_t index_term,
                       uint32_t n, uint64_t commit)
{
    *piece = (struct sender_piece){index, index_term, n};
    peer->heartbeat = false;
    uint64_t sent_commit = min_u64(commit, index + n);
    if (sent_commit > peer->sent_commit)
        peer->sent_commit = sent_commit;
}

static bool next_entries(struct sender_peer *peer, const struct consensus_tail *tail, uint64_t commit,
                         uint32_t bytes_max, struct sender_piece *piece)
{
    uint64_t last = min_u64(peer->want, tail_last(tail)), index = peer->next - 1;
    /* The entries before `first` were not sent in this term, although the follower may not have acknowledged them. */
    uint64_t unsynced = tail_bytes(tail, peer->match < peer->first ? peer->first : peer->match + 1, index);
    if (peer->rejections >= SEARCH_REJECTIONS)
        last = min_u64(last, peer->first);
    if (peer->next > last || bytes_max == 0 || unsynced >= UNSYNCED_BYTES_MAX)
        return false;
    uint64_t term = tail_term(tail, index);
    if ((term == 0 && index > 0) || tail_at(tail, peer->next) == NULL) {
        peer->next = 0; /* The entries were compacted, so libraft will request a snapshot. */
        return false;
    }
    uint32_t n = 0;
    bool must_load = tail_is_unloaded(tail, peer->next);
    /* A disk read waits for the log's syncs, so it fetches a large piece even for a slow link. */
    uint64_t limit = must_load ? PIECE_BYTES : min_u64(bytes_max, PIECE_BYTES);
    while (peer->next + n <= last && n < PIECE_ENTRIES &&
           (must_load ? peer->next + n <= tail->unloaded : !tail_is_unloaded(tail, peer->next + n)) &&
           (n == 0 || tail_bytes(tail, peer->next, peer->next + n) <= limit))
        n++;
    if (must_load) {
        peer->load = peer->next + n - 1;
        return false;
    }
    peer->next += n;
    fill_piece(peer, piece, index, term, n, commit);
    return true;
}

bool sender_next(struct sender *sender, const struct consensus_tail *tail, uint64_t to, uint64_t match, uint64_t commit,
                 uint32_t bytes_max, struct sender_piece *piece)
{
    struct sender_peer *peer = find_peer(sender, to);
    if (peer == NULL)
        return false;
    if (match > peer->match)
        peer->match = match;
    if (peer->match >= commit)
        peer->is_catching_up = false;
    peer->load = 0;
    if (peer->next != 0 && peer->next <= peer->match)
        peer->next = peer->match + 1;
    if (peer->next != 0 && next_entries(peer, tail, commit, bytes_max, piece))
        return true;
    if (!peer->heartbeat)
        return false;
    /* The follower rejects a heartbeat that refers to the last entry sent if, and only if, it lacks that entry. */
    uint64_t term = peer->next != 0 ? tail_term(tail, peer->next - 1) : 0;
    if (term != 0)
        fill_piece(peer, piece, peer->next - 1, term, 0, commit);
    else
        fill_piece(peer, piece, peer->anchor, peer->anchor_term, 0, commit);
    return true;
}

bool sender_is_catching_up(const struct sender *sender, uint64_t id)
{
    for (uint32_t i = 0; i < sender->n; i++) {
        if (sender->peers[i].id == id)
            return sender->peers[i].is_catching_up;
    }
    return false;
}

bool sender_needs_any(const struct sender *sender, uint64_t first, uint64_t end)
{
    for (uint32_t i = 0; i < sender->n; i++) {
        if (sender->peers[i].next >= first && sender->peers[i].next < end)
            return true;
    }
    return false;
}

bool sender_waits_for(struct sender *sender, uint64_t to, uint64_t *index, uint64_t *up_to)
{
    const struct sender_peer *peer = find_peer(sender, to);
    if (peer == NULL || peer->load == 0)
        return false;
    *index = peer->next;
    *up_to = peer->load;
    return true;
}

bool sender_announce(struct sender *sender, const struct consensus_tail *tail, uint64_t to, uint64_t match,
                     uint64_t commit, struct sender_piece *piece)
{
    struct sender_peer *peer = find_peer(sender, to);
    if (peer == NULL || match == 0)
        return false;
    /* A follower that accepts its entries may apply a committed entry while it is still syncing it. */
    const uint64_t index = !peer->is_catching_up && peer->next > match ? peer->next - 1 : match;
    const uint64_t term = tail_term(tail, index);
    if (term == 0 || min_u64(commit, index) <= peer->sent_commit)
        return false;
    bool is_heartbeat_due = peer->heartbeat;
    fill_piece(peer, piece, index, term, 0, commit);
    peer->heartbeat = is_heartbeat_due;
    return true;
}
