/* Early elections. A follower that has a hint that its leader has failed does not wait for the election timeout.
 *
 *   normal --hint--> early --a leader is known, or the window expires--> normal
 *
 * libraft waits one to two election timeouts after the last message from the leader. It also refuses votes and
 * pre-votes while it has a leader, so a second follower must time out as well. A hint clears the known leader and
 * shortens the timer. The rest is libraft's normal election, with a pre-vote by a majority that has no leader, followed
 * by a vote in a new term. A wrong hint therefore cannot affect committed entries. A wrong hint causes an election only
 * if a majority receives it. If only one node does, the leader's next heartbeat cancels the hint.
 *
 * Followers detect the leader's failure at about the same time, and would split the vote if they all became candidates
 * at once. The voter with the lowest ID therefore starts first. Every other voter waits one election's duration (the
 * *spread*) for each voter with a lower ID, and restarts that wait when it grants a vote. If the first candidate loses
 * because its log is shorter, the next one follows. During the window of the early election (WINDOW_SPREADS), a failed
 * candidate retries after a random delay of one to three spreads. The spread doubles with each term that has no
 * leader. A follower on which a revocation waits starts before all others, because idle followers suspect the leader
 * only after its request. */
#include "base/check.h"
#include "base/minmax.h"
#include "raft/consensus/consensus_internal.h"

/* Delay between a hint and the first candidate's election. The other followers may detect the failure up to this much
 * later. */
#define FIRST_DELAY_MS 3u
/* That delay on a follower on which a revocation waits. */
#define DEMAND_DELAY_MS 1u
#define SPREAD_MS_MIN 10u
/* Minimum length of the period in which early elections apply, in multiples of one election's duration (the spread). It
 * is enough for two voters' turns and two retries. The period also lasts at least two election timeouts. */
#define WINDOW_SPREADS 8
/* Burst size of the rate limit on each kind of hint. The limit is one hint per election timeout. */
#define HINT_BURST 4
/* Backoff after a wrong hint. No hint of the same kind is accepted during the backoff, which doubles with each
 * consecutive wrong hint. */
#define BACKOFF_MS_MIN 1000u
#define BACKOFF_MS_MAX 60000u

/* Returns a number from `low` to `high`, using splitmix64, which is sufficient for jitter. */
static uint32_t random_between(struct early_election *early, uint32_t low, uint32_t high)
{
    uint64_t z = early->random += 0x9E3779B97F4A7C15u;
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
    return low + (uint32_t)((z ^ (z >> 31)) % (high - low + 1));
}

void consensus_early_init(struct consensus *core)
{
    core->early = (struct early_election){.spread_ms = SPREAD_MS_MIN, .random = core->options.seed};
    for (int hint = 0; hint < LIMITED_HINTS; hint++)
        core->early.limits[hint].backoff_ms = BACKOFF_MS_MIN;
}

struct consensus_hints consensus_hints(const struct consensus *core)
{
    return core->early.hints;
}

/* libraft: followers and candidates store the randomized timeout in different members of a union. Leaders have none. */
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

/* --- Accepting a hint --------------------------------------------------------------------------------------------- */

static uint32_t count_lower_voters(const struct consensus *core, uint64_t gone)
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
    /* libraft: its setter would restart the timer, so assign the member directly. */
    core->raft.election_timeout = length_ms > timeout_ms ? length_ms : timeout_ms;
}

static bool is_on_demand(enum early_hint hint)
{
    return hint == HINT_OWN_DEMAND || hint == HINT_DEMAND_OF_PEER;
}

/* Consumes one hint from the limit's budget. Returns false if the budget is used up. */
static bool consume_budget(struct hint_limit *limit, int64_t now_ms, int64_t election_ms)
{
    if (limit->booked_ms - now_ms > (HINT_BURST - 1) * election_ms)
        return false;
    limit->booked_ms = max_i64(limit->booked_ms, now_ms) + election_ms;
    return true;
}

bool consensus_early_begin(struct consensus *core, int64_t now_ms, enum early_hint hint)
{
    struct early_election *early = &core->early;
    const int64_t election_ms = core->options.election_timeout_ms;
    CHECK(core->raft.state == RAFT_FOLLOWER && consensus_leader(core) != 0);
    if (core->raft.snapshot.installing ||
        (!is_on_demand(hint) && !consume_budget(&early->limits[hint], now_ms, election_ms)))
        return false;
    early->until_ms = now_ms + max_i64(2 * election_ms, WINDOW_SPREADS * (int64_t)early->spread_ms);
    early->hint = hint;
    early->leader = consensus_leader(core);
    early->term = consensus_term(core);
    early->begun = false;
    early->n_granted = 0;
    early->hints.taken++;
    consensus_forget_leader(core);
    core->raft.election_timer_start = (raft_time)now_ms;
    early->delay_ms = FIRST_DELAY_MS + count_lower_voters(core, early->leader) * early->spread_ms;
    set_timeout(core, hint == HINT_OWN_DEMAND ? DEMAND_DELAY_MS : early->delay_ms);
    return true;
}

bool consensus_leader_gone(struct consensus *core, int64_t now_ms, uint64_t id)
{
    if (core->raft.state != RAFT_FOLLOWER || id == 0 || consensus_leader(core) != id ||
        !consensus_early_begin(core, now_ms, HINT_EXIT))
        return false;
    consensus_detector_watch(core, now_ms);
    return true;
}

void consensus_early_skip_delay(struct consensus *core, uint64_t candidate)
{
    struct early_election *early = &core->early;
    if (early->until_ms == 0 || core->raft.state != RAFT_FOLLOWER || consensus_leader(core) != 0 ||
        candidate > core->options.node_id)
        return;
    early->delay_ms =
        early->delay_ms > FIRST_DELAY_MS + early->spread_ms ? early->delay_ms - early->spread_ms : FIRST_DELAY_MS;
    set_timeout(core, early->delay_ms);
}

/* Returns the position of the candidate in `granted`, or `n_granted` if it has none. */
static uint32_t find_granted(const struct early_election *early, uint64_t candidate)
{
    uint32_t i = 0;
    while (i < early->n_granted && early->granted[i].candidate != candidate)
        i++;
    return i;
}

bool consensus_early_has_waited_for(const struct consensus *core, uint64_t candidate, uint64_t term)
{
    const struct early_election *early = &core->early;
    const uint32_t i = find_granted(early, candidate);
    return early->until_ms != 0 && i < early->n_granted && early->granted[i].term >= term;
}

void consensus_early_restart_delay(struct consensus *core, uint64_t candidate, uint64_t term)
{
    struct early_election *early = &core->early;
    const uint32_t i = find_granted(early, candidate);
    if (early->until_ms == 0 || core->raft.state == RAFT_LEADER || i == ARRAY_LEN(early->granted) ||
        consensus_early_has_waited_for(core, candidate, term))
        return;
    early->granted[i] = (struct granted_pre_vote){candidate, term};
    early->n_granted = max_u32(early->n_granted, i + 1);
    core->raft.election_timer_start = core->raft.now;
}

/* --- Evaluating a hint -------------------------------------------------------------------------------------------- */

static void evaluate_hint(struct consensus *core, int64_t now_ms)
{
    struct early_election *early = &core->early;
    bool wrong = consensus_leader(core) == early->leader && consensus_term(core) == early->term;
    early->leader = 0;
    if (is_on_demand(early->hint))
        return;
    struct hint_limit *limit = &early->limits[early->hint];
    if (!wrong) {
        limit->backoff_ms = BACKOFF_MS_MIN;
        return;
    }
    early->hints.wrong += early->hint == HINT_EXIT;
    limit->booked_ms = now_ms + limit->backoff_ms + HINT_BURST * (int64_t)core->options.election_timeout_ms;
    limit->backoff_ms = min_u32(2 * limit->backoff_ms, BACKOFF_MS_MAX);
}

static void count_election(struct consensus *core)
{
    struct early_election *early = &core->early;
    const uint64_t term = consensus_term(core);
    early->hints.begun += !early->begun;
    early->begun = true;
    if (is_on_demand(early->hint) && term > early->term && term > early->hints.on_demand_term &&
        core->raft.voted_for == core->options.node_id) {
        early->hints.on_demand++;
        early->hints.on_demand_term = term;
    }
}

/* libraft: a follower does not start an election while entries are being persisted. */
static bool is_waiting_for_disk(const struct consensus *core)
{
    return core->raft.state == RAFT_FOLLOWER && core->raft.last_stored < tail_last(&core->tail);
}

static unsigned next_timeout(struct consensus *core)
{
    if (is_waiting_for_disk(core))
        return core->early.delay_ms;
    uint32_t spread_ms = core->early.spread_ms, most_ms = core->raft.election_timeout;
    /* Terms without a winner suggest that elections take longer than estimated. */
    for (uint64_t term = core->early.term + 1; term < consensus_term(core) && spread_ms < most_ms; term++)
        spread_ms *= 2;
    return random_between(&core->early, spread_ms, 3 * spread_ms);
}

void consensus_early_watch(struct consensus *core, int64_t now_ms)
{
    struct early_election *early = &core->early;
    bool has_leader = consensus_leader(core) != 0;
    if (early->leader != 0 && has_leader)
        evaluate_hint(core, now_ms);
    if (early->until_ms == 0)
        return;
    if (core->raft.state != RAFT_FOLLOWER)
        count_election(core);
    /* The window must outlast the pending syncs, or a whole election timeout would follow them. */
    if (is_waiting_for_disk(core))
        early->until_ms = max_i64(early->until_ms, now_ms + WINDOW_SPREADS * (int64_t)early->spread_ms);
    if (has_leader || now_ms >= early->until_ms) {
        /* libraft: a message from a leader restarts the timer but keeps its shortened duration, so restore a normal
         * one. */
        core->early.until_ms = 0;
        if (core->raft.state != RAFT_LEADER)
            set_timeout(core,
                        random_between(&core->early, core->raft.election_timeout, 2 * core->raft.election_timeout));
    } else if (*timeout_of(&core->raft) != early->timeout_ms) {
        set_timeout(core, next_timeout(core));
    }
}
