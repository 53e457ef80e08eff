#include "raft/replica/sender.h"

#include "base/check.h"

#define PIECE_BYTES (1024u * 1024)
#define PIECE_ENTRIES 4096u
#define WINDOW_BYTES (8u * 1024 * 1024)
#define RESEND_US 200000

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

static uint64_t min64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

void sender_hint(struct sender *sender, uint64_t to, uint64_t index, uint64_t index_term, uint64_t up_to,
                 uint64_t match, int64_t now_us)
{
    struct sender_peer *peer = find_or_add_peer(sender, to);
    peer->heartbeat = true;
    peer->anchor = index;
    peer->anchor_term = index_term;
    if (up_to == index)
        return;
    if (match > peer->match) {
        peer->match = match;
        peer->progress_us = now_us;
    }
    bool stalled = index + 1 < peer->next && now_us - peer->progress_us >= RESEND_US;
    if (peer->next == 0 || stalled) {
        peer->next = index + 1;
        peer->progress_us = now_us;
    }
    peer->want = up_to;
}

void sender_rejected(struct sender *sender, uint64_t from, uint64_t rejected, uint64_t match)
{
    struct sender_peer *peer = find_peer(sender, from);
    if (peer != NULL && rejected > match)
        peer->next = 0;
}

static void fill_piece(struct sender_peer *peer, struct sender_piece *piece, uint64_t index, uint64_t index_term,
                       uint32_t n, uint64_t commit)
{
    *piece = (struct sender_piece){index, index_term, n};
    peer->heartbeat = false;
    uint64_t sent_commit = min64(commit, index + n);
    if (sent_commit > peer->sent_commit)
        peer->sent_commit = sent_commit;
}

static bool next_entries(struct sender_peer *peer, const struct tail *tail, uint64_t commit, struct sender_piece *piece)
{
    uint64_t last = min64(peer->want, tail_last(tail)), index = peer->next - 1;
    if (peer->next > last || tail_bytes(tail, peer->match + 1, index) >= WINDOW_BYTES)
        return false;
    uint64_t term = tail_term(tail, index);
    if ((term == 0 && index > 0) || tail_at(tail, peer->next) == NULL) {
        peer->next = 0; /* The entries were compacted, so libraft will request a snapshot. */
        return false;
    }
    uint32_t n = 0;
    bool must_load = tail_is_unloaded(tail, peer->next);
    while (peer->next + n <= last && n < PIECE_ENTRIES &&
           (must_load ? peer->next + n <= tail->unloaded : !tail_is_unloaded(tail, peer->next + n)) &&
           (n == 0 || tail_bytes(tail, peer->next, peer->next + n) <= PIECE_BYTES))
        n++;
    if (must_load) {
        peer->load = peer->next + n - 1;
        return false;
    }
    peer->next += n;
    fill_piece(peer, piece, index, term, n, commit);
    return true;
}

bool sender_next(struct sender *sender, const struct tail *tail, uint64_t to, uint64_t match, uint64_t commit,
                 int64_t now_us, struct sender_piece *piece)
{
    struct sender_peer *peer = find_peer(sender, to);
    if (peer == NULL)
        return false;
    if (match > peer->match) {
        peer->match = match;
        peer->progress_us = now_us;
    }
    peer->load = 0;
    if (peer->next != 0 && peer->next <= peer->match)
        peer->next = peer->match + 1;
    if (peer->next != 0 && next_entries(peer, tail, commit, piece))
        return true;
    if (!peer->heartbeat)
        return false;
    /* A heartbeat must not refer to entries that have not been sent yet, because the follower would reject it. */
    bool ahead = peer->next != 0 && peer->anchor >= peer->next;
    uint64_t term = ahead ? tail_term(tail, peer->next - 1) : 0;
    if (term != 0)
        fill_piece(peer, piece, peer->next - 1, term, 0, commit);
    else
        fill_piece(peer, piece, peer->anchor, peer->anchor_term, 0, commit);
    return true;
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

bool sender_announce(struct sender *sender, const struct tail *tail, uint64_t to, uint64_t match, uint64_t commit,
                     struct sender_piece *piece)
{
    struct sender_peer *peer = find_peer(sender, to);
    uint64_t term = match == 0 ? 0 : tail_term(tail, match);
    if (peer == NULL || term == 0 || min64(commit, match) <= peer->sent_commit)
        return false;
    bool is_heartbeat_due = peer->heartbeat;
    fill_piece(peer, piece, match, term, 0, commit);
    peer->heartbeat = is_heartbeat_due;
    return true;
}
