/* A Spin model of rule P11 in docs/design/leases.md: a guard receives the same events on two streams.
 *
 *   first node  --events, renewals--> guard <--events-- second node
 *        '--confirmations--> leader <--confirmations--------'
 *
 * It checks these properties:
 * - The guard applies exactly the events that its filter selects, each once and in order.
 * - If the leader has a confirmation of a revision, that instance has enforced the revision.
 * - The first node never receives a confirmation of a revision that it has not sent.
 * - The point has no lease after the leader has decided LEASE_EXPIRED.
 *
 * Either stream may stall, close and reopen at any time. leases.pml shows that the leader's bound covers every renewal on
 * the first stream, so such a renewal sets the lease and the bound together here. A new instance replays the history from
 * its start, which stands for its snapshot. The model omits the limits on bandwidth and capacity, which only close the
 * second stream.
 *
 * Each rule can be removed, and tests/repository/check_model.py verifies that Spin then finds a violation. */

#define P11_HISTORY 1   /* The second node has the same history as the cache. */
#define P11_START 2     /* The second stream starts at or below the cache's revision. */
#define P11_FILTER 3    /* It uses the complete filter of the first stream, and not only its scope. */
#define P11_GAP 4       /* The node closes it if the next event is no longer buffered. */
#define P11_ONCE 5      /* The guard skips a revision that the other stream has delivered. */
#define P11_RESET 6     /* The guard closes the second stream when it discards its cache. */
#define P11_ENFORCED 7  /* The guard confirms on the second stream only after it has terminated the sessions. */
#define P11_DELIVERED 8 /* On each stream, the guard confirms only what that stream has delivered. */
#define P11_RENEW 9     /* The second stream renews no lease. */
#define P11_BOUND 10    /* Closing the second stream shortens no bound on the lease. */

#ifndef LEFT_OUT
#define LEFT_OUT 0
#endif
byte left_out = LEFT_OUT;
#define RULE(rule) (left_out != rule)

/* The history. Revision 1 is a revocation in the point's scope, revision 2 concerns another point, and revision 3
 * terminates one session of this instance. Sets of revisions are bit masks. */
#define LAST 3
#define BIT(revision) (1 << (revision))
#define IN_SCOPE BIT(1)
#define SELECTED (IN_SCOPE | BIT(3))
#define SELECTED_UP_TO(revision) (SELECTED & (BIT(revision + 1) - 1))

#define FIRST 0
#define SECOND 1
#define MIN(a, b) (a < b -> a : b)

/* The streams. Each has at most one message in flight in each direction. */
bool is_open[2];
byte filter[2];    /* The revisions that the node sends as events. It sends the others as progress notices. */
byte sent[2];      /* The node's cursor. */
byte delivered[2]; /* The guard's position in the stream. If it is below `sent`, a message for `sent` is in flight. */
byte ack[2];       /* The confirmation in flight, or 0. */

/* The guard */
bool was_reset;
byte revision, applied, enforced;
bool has_lease;

/* The leader */
bool is_bound_pending; /* The bound on the point's lease has not passed yet. */
bool is_ended;         /* The leader has decided LEASE_EXPIRED. */

inline close(s)
{
    is_open[s] = false; filter[s] = 0; sent[s] = 0; delivered[s] = 0; ack[s] = 0
}

inline open(s)
{
    is_open[s] = true; filter[s] = SELECTED; sent[s] = revision; delivered[s] = revision
}

inline deliver(s)
{
    delivered[s] = sent[s];
    if
    :: sent[s] > revision || !RULE(P11_ONCE) ->
        assert((filter[s] & applied & BIT(sent[s])) == 0);
        applied = applied | (filter[s] & BIT(sent[s]));
        revision = sent[s];
        assert(applied == SELECTED_UP_TO(revision))
    :: else
    fi
}

#define CAN_SEND(s) (is_open[s] && delivered[s] == sent[s] && sent[s] < LAST)
#define LIMIT(s, value) (RULE(P11_DELIVERED) -> MIN(value, delivered[s]) : value)

active proctype steps()
{
    do
    :: d_step { true -> assert(!(is_ended && has_lease)) }

    /* --- The first stream ----------------------------------------------------------------------------------------- */
    :: d_step { !is_open[FIRST] -> open(FIRST) }
    :: d_step { CAN_SEND(FIRST) -> sent[FIRST]++ }
    :: d_step { delivered[FIRST] < sent[FIRST] -> deliver(FIRST) }
    :: d_step { is_open[FIRST] -> ack[FIRST] = LIMIT(FIRST, enforced) }
    :: d_step { ack[FIRST] > 0 -> assert(ack[FIRST] <= sent[FIRST] && ack[FIRST] <= enforced); ack[FIRST] = 0 }
    :: d_step { is_open[FIRST] && !is_ended -> has_lease = true; is_bound_pending = true }
    :: d_step { is_open[FIRST] -> close(FIRST) }

    /* --- The second stream. In another history, the revocation has not happened ----------------------------------- */
    :: d_step { !is_open[SECOND] -> open(SECOND); filter[SECOND] = (RULE(P11_FILTER) -> SELECTED : IN_SCOPE) }
    :: d_step { !is_open[SECOND] -> open(SECOND);
        sent[SECOND] = (RULE(P11_START) -> revision : MIN(revision + 1, LAST)); delivered[SECOND] = sent[SECOND] }
    :: d_step { !is_open[SECOND] -> open(SECOND); filter[SECOND] = (RULE(P11_HISTORY) -> SELECTED : SELECTED & ~IN_SCOPE) }
    :: d_step { CAN_SEND(SECOND) -> sent[SECOND]++ }
    /* The next event has left the node's buffer. */
    :: d_step { CAN_SEND(SECOND) && sent[SECOND] + 1 < LAST ->
        if :: RULE(P11_GAP) -> close(SECOND) :: else -> sent[SECOND] = sent[SECOND] + 2 fi }
    :: d_step { delivered[SECOND] < sent[SECOND] -> deliver(SECOND); has_lease = (has_lease || !RULE(P11_RENEW)) }
    :: d_step { is_open[SECOND] -> ack[SECOND] = LIMIT(SECOND, (RULE(P11_ENFORCED) -> enforced : revision)) }
    :: d_step { ack[SECOND] > 0 -> assert(ack[SECOND] <= enforced); ack[SECOND] = 0 }
    :: d_step { is_open[SECOND] -> close(SECOND); is_bound_pending = (is_bound_pending && RULE(P11_BOUND)) }

    /* --- The guard terminates sessions, or starts again as a new instance ----------------------------------------- */
    :: d_step { enforced < revision -> enforced++ }
    :: d_step { !was_reset ->
        was_reset = true; revision = 0; applied = 0; enforced = 0; has_lease = false; is_ended = false; close(FIRST);
        if :: RULE(P11_RESET) -> close(SECOND) :: else -> ack[SECOND] = 0 fi }

    /* --- Time passes, and the leader decides ---------------------------------------------------------------------- */
    :: d_step { true -> has_lease = false }
    :: d_step { !has_lease -> is_bound_pending = false }
    :: d_step { !is_bound_pending -> is_ended = true }
    od
}
