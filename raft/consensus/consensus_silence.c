/* Detects a silent leader: one that hangs, is stopped, or is cut off.
 *
 * A leader sends a frame every few milliseconds, so a follower notices soon; but a loaded machine makes a leader
 * silent, too. Three things tell the two apart:
 *   - The silence counts only while this node itself is running: after a stall of its own, it first reads what has
 *     arrived.
 *   - The timeout (the "patience") is three times the longest silence in the last minutes after which the leader was
 *     heard again, within the bounds below. That includes silences after which we gave up on the leader, so the same
 *     mistake isn't made twice. A node that has just begun to follow doesn't know yet what is usual here, and waits for
 *     the election timeout.
 *   - An election needs a majority that hears nothing. A node that is asked for a vote gives up on the leader after
 *     half of its own timeout, and refuses before that (consensus_early.c). */
#include "raft/consensus/consensus_internal.h"

/* From the first word of a leader on, and for how long it is remembered then, twice. */
#define LEARN_MS 60000
#define REMEMBER_MS 600000

static uint32_t smaller(int64_t a, uint32_t b)
{
    return a < 0 ? 0 : a < b ? (uint32_t)a : b;
}

/* From a third of the election timeout up to all of it. */
static uint32_t patience_ms(const struct consensus *core)
{
    const uint32_t *longest = core->silence.longest_ms, most = core->raft.election_timeout;
    uint32_t wanted = 3 * (longest[0] > longest[1] ? longest[0] : longest[1]);
    return wanted < most / 3 ? most / 3 : wanted < most ? wanted : most;
}

static bool is_following(const struct consensus *core)
{
    return core->raft.state == RAFT_FOLLOWER && consensus_leader(core) != 0;
}

static void look(struct consensus *core, int64_t now_ms)
{
    /* Nobody is believed to have been awake for longer than this between two looks. */
    core->silence.ms += smaller(now_ms - core->silence.looked_ms, 2 * core->options.heartbeat_ms);
    core->silence.looked_ms = now_ms;
}

static void learn(struct consensus *core, int64_t now_ms)
{
    struct silence *silence = &core->silence;
    if (silence->until_ms == 0) {
        silence->until_ms = now_ms + LEARN_MS;
    } else if (now_ms >= silence->until_ms) {
        silence->until_ms = now_ms + REMEMBER_MS;
        silence->longest_ms[1] = silence->longest_ms[0];
        silence->longest_ms[0] = 0;
    }
    /* Longer: it was gone, and has come back. */
    if (silence->ms > silence->longest_ms[0] && silence->ms < core->raft.election_timeout)
        silence->longest_ms[0] = silence->ms;
}

void consensus_heard(struct consensus *core, int64_t now_ms, uint64_t from)
{
    if (core->silence.leader != from)
        return;
    look(core, now_ms);
    learn(core, now_ms);
    core->silence.ms = 0;
    if (consensus_leader(core) != from)
        core->silence.leader = 0;
}

uint64_t consensus_silent_leader(struct consensus *core, int64_t now_ms, bool asked)
{
    struct silence *silence = &core->silence;
    look(core, now_ms);
    if (!is_following(core))
        return 0;
    if (silence->leader != consensus_leader(core)) {
        silence->leader = consensus_leader(core);
        silence->ms = 0;
    }
    return silence->ms >= patience_ms(core) / (asked ? 2 : 1) ? silence->leader : 0;
}

int64_t consensus_silence_due_ms(const struct consensus *core)
{
    const struct silence *silence = &core->silence;
    uint32_t patience = patience_ms(core), next = core->options.heartbeat_ms * 3 / 2;
    if (!is_following(core))
        return INT64_MAX;
    if (silence->ms < patience && patience - silence->ms < next)
        next = patience - silence->ms;
    return silence->looked_ms + (next > 0 ? next : 1);
}
