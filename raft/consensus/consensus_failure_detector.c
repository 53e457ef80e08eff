/* Detects a silent leader, which is hung, stopped or partitioned (docs/design/replication.md#early-elections).
 *
 * A leader sends a frame every few milliseconds, so a follower detects silence quickly. However, a leader on an
 * overloaded machine is also briefly silent. A follower therefore has two timeouts, and both adapt to the leader:
 * - The normal timeout is three times the longest silence that a leader has recovered from in the last few minutes.
 * - The short timeout applies on demand, that is, while a revocation waits. Waiting for the leader is then cheaper than
 *   an election only until it has taken as long. This timeout doubles whenever a suspected leader proves to be alive,
 *   which bounds the needless elections whatever the demand is.
 *
 * Two rules apply to both timeouts:
 * - Silence counts only while this node itself is running. After a stall of its own, it first reads the frames that
 *   have arrived.
 * - An election needs a majority that has lost contact. A node that receives a vote request applies a fraction of its
 *   own timeouts, and refuses the vote until one of them has expired (consensus_early_election.c). */
#include "base/minmax.h"
#include "raft/consensus/consensus_internal.h"

/* Lengths of the windows in which the leader's longest silence is measured: the first window, which begins with the
 * first frame from a leader, and later windows. A silence is remembered for two windows. */
#define FIRST_WINDOW_MS 60000
#define WINDOW_MS 600000
/* Time without a wrong suspicion after which the short timeout is halved. A leader that keeps pausing costs about one
 * election in this time. */
#define HALVING_MS 1200000
/* A check that is later than this follows a stall of this node. Timers are rounded to milliseconds. */
#define LATE_MS 3

void consensus_detector_init(struct consensus *core)
{
    const uint32_t timeout_ms = core->raft.election_timeout;
    core->detector = (struct failure_detector){.longest_ms = {0, timeout_ms}, .demand.cost_ms = 2 * timeout_ms};
}

/* --- The normal timeout ------------------------------------------------------------------------------------------- */

/* Returns a value between a third of the election timeout and the full election timeout. A node that has just started
 * following has no history, and uses the maximum. */
static uint32_t normal_timeout_ms(const struct consensus *core)
{
    const uint32_t *longest = core->detector.longest_ms, most = core->raft.election_timeout;
    return min_u32(max_u32(3 * max_u32(longest[0], longest[1]), most / 3), most);
}

/* Records a silence after which a leader has continued. */
static void record_silence(struct consensus *core, int64_t now_ms, uint32_t silence_ms)
{
    struct failure_detector *detector = &core->detector;
    if (detector->until_ms == 0) {
        detector->until_ms = now_ms + FIRST_WINDOW_MS;
    } else if (now_ms >= detector->until_ms) {
        detector->until_ms = now_ms + WINDOW_MS;
        detector->longest_ms[1] = detector->longest_ms[0];
        detector->longest_ms[0] = 0;
    }
    /* Ignore a silence of an election timeout or more, which was an outage rather than jitter. */
    if (silence_ms > detector->longest_ms[0] && silence_ms < core->raft.election_timeout)
        detector->longest_ms[0] = silence_ms;
}

/* --- The short timeout -------------------------------------------------------------------------------------------- */

static uint32_t base_timeout_ms(const struct consensus *core)
{
    return max_u32(core->options.heartbeat_ms * 3 / 2, core->options.election_timeout_ms / 10);
}

static uint32_t short_timeout_ms(const struct consensus *core)
{
    return (base_timeout_ms(core) + core->detector.demand.cost_ms) << core->detector.demand.doublings;
}

/* Returns the timeout of a node that has received a pre-vote request. It is shorter than the candidate's, because the
 * leader's last frame may have arrived here later. */
static uint32_t shorten_for_voter(uint32_t timeout_ms)
{
    return timeout_ms * 4 / 5;
}

/* Returns the short timeout if it currently applies, and otherwise UINT32_MAX. */
static uint32_t demanded_timeout_ms(const struct consensus *core)
{
    const struct failure_detector *detector = &core->detector;
    if ((!detector->current.is_suspected && !detector->demand.is_waiting) || consensus_installing(core))
        return UINT32_MAX;
    const uint32_t own_ms = short_timeout_ms(core);
    const uint32_t timeout_ms = detector->current.is_suspected ? shorten_for_voter(own_ms) : own_ms;
    return timeout_ms < normal_timeout_ms(core) ? timeout_ms : UINT32_MAX;
}

/* Doubles the short timeout, unless it is already too long to apply. The suspected leader was that of `term`. */
static void record_wrong_suspicion(struct consensus *core, int64_t now_ms, uint64_t term)
{
    struct election_demand *demand = &core->detector.demand;
    demand->changed_ms = now_ms;
    if (shorten_for_voter(short_timeout_ms(core)) >= core->raft.election_timeout)
        return;
    demand->doublings++;
    core->early.hints.needless += consensus_term(core) > term;
}

static void halve_if_due(struct election_demand *demand, int64_t now_ms)
{
    if (demand->doublings > 0 && now_ms - demand->changed_ms >= HALVING_MS) {
        demand->doublings--;
        demand->changed_ms = now_ms;
    }
}

/* A leader that is deposed for a pause becomes a follower, and would make the same mistake about its successor. It
 * therefore remembers a gap in the frames that it receives, if the gap can have caused an election on demand. */
static void record_own_pause(struct consensus *core, int64_t now_ms)
{
    struct election_demand *demand = &core->detector.demand;
    const int64_t gap_ms = now_ms - demand->contact_ms;
    demand->contact_ms = now_ms;
    if (core->raft.state != RAFT_LEADER)
        return;
    if (gap_ms >= core->raft.election_timeout || core->raft.leader_state.transferee != 0) {
        demand->paused_term = 0;
    } else if (gap_ms >= shorten_for_voter(base_timeout_ms(core))) {
        demand->paused_term = consensus_term(core);
        demand->paused_ms = now_ms;
    }
}

void consensus_set_demand(struct consensus *core, int64_t now_ms, bool is_waiting, uint32_t cost_ms)
{
    struct election_demand *demand = &core->detector.demand;
    if (is_waiting && !demand->is_waiting)
        demand->earliest_ms = max_i64(demand->earliest_ms, now_ms);
    demand->is_waiting = is_waiting;
    demand->cost_ms = min_u32(cost_ms, 2 * core->raft.election_timeout);
}

/* --- Measuring silence -------------------------------------------------------------------------------------------- */

int64_t consensus_detector_due_ms(const struct consensus *core)
{
    const struct failure_detector *detector = &core->detector;
    const int64_t periodic_ms = detector->checked_ms + max_u32(core->options.heartbeat_ms * 3 / 2, 1);
    if (detector->current.leader == 0)
        return detector->former.leader == 0 ? INT64_MAX : periodic_ms;
    const int64_t began_ms = detector->checked_ms - detector->current.ms;
    const int64_t normal_ms = began_ms + normal_timeout_ms(core);
    const int64_t demanded_ms = max_i64(began_ms + demanded_timeout_ms(core), detector->demand.earliest_ms);
    /* If the normal timeout has already expired, the rate limit has rejected the hint. */
    return min_i64(min_i64(periodic_ms, demanded_ms), normal_ms > detector->checked_ms ? normal_ms : INT64_MAX);
}

/* Returns the time since the last check. It is capped, because a longer gap means that this node itself was stalled. */
static uint32_t elapsed_ms(const struct consensus *core, int64_t now_ms)
{
    return (uint32_t)min_i64(max_i64(now_ms - core->detector.checked_ms, 0), 2 * (int64_t)core->options.heartbeat_ms);
}

static void update_silence(struct consensus *core, int64_t now_ms)
{
    struct failure_detector *detector = &core->detector;
    const int64_t due_ms = consensus_detector_due_ms(core);
    /* The capped gap can still exceed the short timeout. The leader may have been stalled too, so it gets as much time
     * again to send a frame. */
    if (due_ms < now_ms - LATE_MS)
        detector->demand.earliest_ms = now_ms + min_i64(now_ms - due_ms, core->options.heartbeat_ms);
    detector->current.ms += elapsed_ms(core, now_ms);
    detector->former.ms += elapsed_ms(core, now_ms);
    detector->checked_ms = now_ms;
    if (detector->former.ms >= core->raft.election_timeout)
        detector->former = (struct silence){0};
    halve_if_due(&detector->demand, now_ms);
}

void consensus_record_contact(struct consensus *core, int64_t now_ms, uint64_t from)
{
    struct failure_detector *detector = &core->detector;
    record_own_pause(core, now_ms);
    if (from == detector->former.leader) {
        const uint32_t silence_ms = detector->former.ms + elapsed_ms(core, now_ms);
        record_silence(core, now_ms, silence_ms);
        if (silence_ms < core->raft.election_timeout)
            record_wrong_suspicion(core, now_ms, detector->former.term);
        detector->former = (struct silence){0};
    }
    if (from == detector->current.leader) {
        update_silence(core, now_ms);
        record_silence(core, now_ms, detector->current.ms);
        detector->current = (struct silence){.leader = from, .term = consensus_term(core)};
    }
}

void consensus_detector_watch(struct consensus *core, int64_t now_ms)
{
    struct failure_detector *detector = &core->detector;
    struct election_demand *demand = &detector->demand;
    const uint64_t leader = core->raft.state == RAFT_FOLLOWER ? consensus_leader(core) : 0;
    if (demand->paused_term != 0 && consensus_term(core) > demand->paused_term) {
        if (now_ms - demand->paused_ms < core->raft.election_timeout)
            record_wrong_suspicion(core, now_ms, demand->paused_term);
        demand->paused_term = 0;
    }
    if (leader == detector->current.leader)
        return;
    update_silence(core, now_ms);
    if (detector->current.is_suspected)
        detector->former = detector->current;
    detector->current = (struct silence){.leader = leader, .term = consensus_term(core)};
}

bool consensus_abandon_silent_leader(struct consensus *core, int64_t now_ms, const struct message *vote_request)
{
    struct failure_detector *detector = &core->detector;
    struct silence *silence = &detector->current;
    enum early_hint hint;
    update_silence(core, now_ms);
    if (silence->leader == 0)
        return false;
    if (vote_request != NULL && vote_request->vote_request.pre_vote && !silence->is_suspected) {
        silence->is_suspected = true;
        detector->demand.earliest_ms = max_i64(detector->demand.earliest_ms, now_ms);
    }
    if (silence->ms >= demanded_timeout_ms(core) && now_ms >= detector->demand.earliest_ms)
        hint = silence->is_suspected ? HINT_DEMAND_OF_PEER : HINT_OWN_DEMAND;
    else if (silence->ms >= normal_timeout_ms(core) / (vote_request != NULL ? 2 : 1))
        hint = HINT_SILENCE;
    else
        return false;
    if (!consensus_early_begin(core, now_ms, hint))
        return false;
    silence->is_suspected = true;
    consensus_detector_watch(core, now_ms);
    return true;
}
