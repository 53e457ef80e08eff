/* Detects a silent leader, which is hung, stopped or partitioned.
 *
 * A leader sends a frame every few milliseconds, so a follower detects silence quickly. However, a leader on an
 * overloaded machine is also briefly silent. Three rules distinguish a failed leader from an overloaded one:
 * - Silence counts only while this node itself is running. After a stall of its own, it first reads the frames that
 *   have arrived.
 * - The timeout is three times the longest silence that the leader has recovered from in the last few minutes, within
 *   the bounds below. Silences after which this node wrongly abandoned the leader count too, so that the mistake is not
 *   repeated. A node that has just started following has no history and uses the election timeout.
 * - An election needs a majority that has lost contact. A node that receives a vote request abandons the leader after
 *   half of its own silence timeout, and refuses the vote until then (consensus_early_election.c). */
#include "raft/consensus/consensus_internal.h"

/* Lengths of the windows in which the leader's longest silence is measured: the first window, which begins with the
 * first frame from a leader, and later windows. A silence is remembered for two windows. */
#define FIRST_WINDOW_MS 60000
#define WINDOW_MS 600000

static uint32_t clamp_duration(int64_t a, uint32_t b)
{
    return a < 0 ? 0 : a < b ? (uint32_t)a : b;
}

/* Returns the time without a frame after which the leader counts as failed. It is between a third of the election
 * timeout and the full election timeout. */
static uint32_t silence_timeout_ms(const struct consensus *core)
{
    const uint32_t *longest = core->silence.longest_ms, most = core->raft.election_timeout;
    uint32_t wanted = 3 * (longest[0] > longest[1] ? longest[0] : longest[1]);
    return wanted < most / 3 ? most / 3 : wanted < most ? wanted : most;
}

static bool is_following(const struct consensus *core)
{
    return core->raft.state == RAFT_FOLLOWER && consensus_leader(core) != 0;
}

static void update_silence(struct consensus *core, int64_t now_ms)
{
    /* Cap each increment, because a longer gap between two checks means that this node itself was stalled. */
    core->silence.ms += clamp_duration(now_ms - core->silence.checked_ms, 2 * core->options.heartbeat_ms);
    core->silence.checked_ms = now_ms;
}

static void record_silence(struct consensus *core, int64_t now_ms)
{
    struct failure_detector *silence = &core->silence;
    if (silence->until_ms == 0) {
        silence->until_ms = now_ms + FIRST_WINDOW_MS;
    } else if (now_ms >= silence->until_ms) {
        silence->until_ms = now_ms + WINDOW_MS;
        silence->longest_ms[1] = silence->longest_ms[0];
        silence->longest_ms[0] = 0;
    }
    /* Ignore a silence of an election timeout or more, which was an outage rather than jitter. */
    if (silence->ms > silence->longest_ms[0] && silence->ms < core->raft.election_timeout)
        silence->longest_ms[0] = silence->ms;
}

void consensus_record_contact(struct consensus *core, int64_t now_ms, uint64_t from)
{
    if (core->silence.leader != from)
        return;
    update_silence(core, now_ms);
    record_silence(core, now_ms);
    core->silence.ms = 0;
    if (consensus_leader(core) != from)
        core->silence.leader = 0;
}

uint64_t consensus_silent_leader(struct consensus *core, int64_t now_ms, bool vote_requested)
{
    struct failure_detector *silence = &core->silence;
    update_silence(core, now_ms);
    if (!is_following(core))
        return 0;
    if (silence->leader != consensus_leader(core)) {
        silence->leader = consensus_leader(core);
        silence->ms = 0;
    }
    return silence->ms >= silence_timeout_ms(core) / (vote_requested ? 2 : 1) ? silence->leader : 0;
}

int64_t consensus_silence_due_ms(const struct consensus *core)
{
    const struct failure_detector *silence = &core->silence;
    uint32_t timeout_ms = silence_timeout_ms(core), next = core->options.heartbeat_ms * 3 / 2;
    if (!is_following(core))
        return INT64_MAX;
    if (silence->ms < timeout_ms && timeout_ms - silence->ms < next)
        next = timeout_ms - silence->ms;
    return silence->checked_ms + (next > 0 ? next : 1);
}
