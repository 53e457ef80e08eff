/* Electing early: a follower that is told that its leader's process is gone does not wait for the election timeout.
 *
 *   quiet --hint--> early --a leader is known, or the window is over--> quiet
 *
 * libraft waits for 1 to 2 election timeouts without a message from the leader. It also refuses votes and pre-votes as
 * long as it remembers a leader, so the second follower's timeout counts, too. A hint makes it forget the leader and
 * shortens the timer. The rest is libraft's own election: a pre-vote by a majority that has given up the leader, a
 * term, a majority. So a wrong hint can't harm what was committed; it can cost an election, and only if it reaches a
 * majority. If only one node has the wrong hint, the leader's next heartbeat cancels it.
 *
 * Which node starts. Followers learn of the leader's death at about the same moment. If they stood for election at the
 * same moment, each would vote for itself. So the voter with the smallest id starts. Every other voter waits one
 * election's duration (the spread) for each voter before it, and restarts that wait when it grants a vote. The first
 * may lose because its log is shorter; then it is the next one's turn. Within the window, a node that failed tries
 * again after a random one to three spreads. The spread doubles with each term that had no leader. */
#include "base/check.h"
#include "raft/consensus/consensus_internal.h"

/* The others may hear of the death that much later. */
#define FIRST_MS 3u
#define SPREAD_MS_MIN 10u
/* The window lasts for two election timeouts, and for so many spreads: two voters' turns, and two more attempts. */
#define WINDOW_SPREADS 8
/* One hint is taken in each election timeout, or so many at once. */
#define HINTS_AT_ONCE 4
/* None is taken for so long after one that proved wrong, doubled with each one in a row. */
#define PAUSE_MS_MIN 1000u
#define PAUSE_MS_MAX 60000u

/* splitmix64: spreading needs no better. */
static uint32_t draw(struct early *early, uint32_t low, uint32_t high)
{
    uint64_t z = early->random += 0x9E3779B97F4A7C15u;
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
    return low + (uint32_t)((z ^ (z >> 31)) % (high - low + 1));
}

void consensus_early_init(struct consensus *core)
{
    core->early = (struct early){.spread_ms = SPREAD_MS_MIN, .pause_ms = PAUSE_MS_MIN, .random = core->options.seed};
}

struct consensus_hints consensus_hints(const struct consensus *core)
{
    return core->early.hints;
}

/* libraft: followers and candidates have it at the same place; leaders have none. */
static unsigned *timeout_of(struct raft *raft)
{
    CHECK(raft->state == RAFT_FOLLOWER || raft->state == RAFT_CANDIDATE);
    return raft->state == RAFT_FOLLOWER ? &raft->follower_state.randomized_election_timeout
                                        : &raft->candidate_state.randomized_election_timeout;
}

static void set_timeout(struct consensus *core, unsigned timeout_ms)
{
    core->early.timeout_ms = timeout_ms;
    *timeout_of(&core->raft) = timeout_ms;
}

/* --- The hint --- */

static uint32_t voters_before(const struct consensus *core, uint64_t gone)
{
    uint64_t voters[LIMIT_PEERS];
    uint32_t n = members_voters(&core->members, voters), before = 0;
    for (uint32_t i = 0; i < n; i++)
        before += voters[i] < core->options.node_id && voters[i] != gone;
    return before;
}

void consensus_set_election_length(struct consensus *core, uint32_t length_ms)
{
    uint32_t timeout_ms = core->options.election_timeout_ms;
    core->early.spread_ms = length_ms < SPREAD_MS_MIN ? SPREAD_MS_MIN : length_ms;
    /* libraft: its own setter begins the wait anew. */
    core->raft.election_timeout = length_ms > timeout_ms ? length_ms : timeout_ms;
}

bool consensus_leader_gone(struct consensus *core, int64_t now_ms, uint64_t id)
{
    struct early *early = &core->early;
    uint32_t patience_ms = core->options.election_timeout_ms;
    if (core->raft.state != RAFT_FOLLOWER || core->raft.snapshot.installing || id == 0 ||
        consensus_leader(core) != id ||
        core->early.booked_ms - now_ms > (HINTS_AT_ONCE - 1) * (int64_t)core->options.election_timeout_ms)
        return false;
    int64_t window_ms = 2 * (int64_t)patience_ms, far_ms = WINDOW_SPREADS * (int64_t)early->spread_ms;
    early->until_ms = now_ms + (window_ms > far_ms ? window_ms : far_ms);
    early->leader = id;
    early->term = consensus_term(core);
    early->booked_ms = (early->booked_ms > now_ms ? early->booked_ms : now_ms) + patience_ms;
    early->begun = false;
    early->hints.taken++;
    raft_free(core->raft.follower_state.current_leader.address);
    core->raft.follower_state.current_leader.address = NULL;
    core->raft.follower_state.current_leader.id = 0;
    core->raft.election_timer_start = (raft_time)now_ms;
    early->turn_ms = FIRST_MS + voters_before(core, id) * early->spread_ms;
    set_timeout(core, early->turn_ms);
    return true;
}

/* --- What came of it --- */

static void judge(struct consensus *core, int64_t now_ms)
{
    struct early *early = &core->early;
    bool wrong = consensus_leader(core) == early->leader && consensus_term(core) == early->term;
    early->leader = 0;
    if (!wrong) {
        early->pause_ms = PAUSE_MS_MIN;
        return;
    }
    early->hints.wrong++;
    early->booked_ms = now_ms + early->pause_ms + HINTS_AT_ONCE * (int64_t)core->options.election_timeout_ms;
    early->pause_ms = early->pause_ms < PAUSE_MS_MAX / 2 ? early->pause_ms * 2 : PAUSE_MS_MAX;
}

static unsigned next_timeout(struct consensus *core)
{
    /* libraft: entries that are being written keep a follower out of elections. */
    if (core->raft.state == RAFT_FOLLOWER && core->raft.last_stored < tail_last(&core->tail))
        return core->early.turn_ms;
    uint32_t spread_ms = core->early.spread_ms, most_ms = core->raft.election_timeout;
    /* Votes that come to nothing: they take longer than we think. */
    for (uint64_t term = core->early.term + 1; term < consensus_term(core) && spread_ms < most_ms; term++)
        spread_ms *= 2;
    return draw(&core->early, spread_ms, 3 * spread_ms);
}

void consensus_early_watch(struct consensus *core, int64_t now_ms)
{
    struct early *early = &core->early;
    bool led = consensus_leader(core) != 0;
    if (early->leader != 0 && led)
        judge(core, now_ms);
    if (early->until_ms == 0)
        return;
    if (core->raft.state != RAFT_FOLLOWER && !early->begun) {
        early->begun = true;
        early->hints.begun++;
    }
    if (led || now_ms >= early->until_ms) {
        /* libraft: hearing of a leader starts the timer anew, but leaves its length. */
        core->early.until_ms = 0;
        if (core->raft.state != RAFT_LEADER)
            set_timeout(core, draw(&core->early, core->raft.election_timeout, 2 * core->raft.election_timeout));
    } else if (*timeout_of(&core->raft) != early->timeout_ms) {
        set_timeout(core, next_timeout(core));
    }
}
