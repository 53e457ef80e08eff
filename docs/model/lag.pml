/* A Spin model of rule P5 in docs/design/leases.md, with overlapping revocations. It checks two properties:
 *
 * - Availability: a point that receives each barrier within LAG ticks keeps its admission and its lease.
 * - Bounded delay: no lease lasts longer than L ticks after a barrier that the point has not received, and the leader
 *   learns of that bound within a third of L. This also holds for a point that keeps pinging and reconnecting.
 *
 * leases.pml shows that the leader waits for every lease. This model therefore has one node, which always holds a node
 * lease. The node may apply a barrier in every tick. A renewal waits behind the events, so it is delayed by LAG, too.
 *
 * Each rule can be removed, and tests/repository/check_model.py verifies that Spin then finds a violation. */

#define P5_RENEW 1    /* A point gets a renewal even if a barrier is in flight. */
#define P5_KEEP 2     /* A point keeps its admission while its lag is below a third of its lease. */
#define P5_OLDEST 3   /* The lag is the age of the oldest barrier that the point has not received, not of the newest. */
#define P5_SHORTEN 4  /* A renewal is shortened by the lag. */
#define P5_WITHDRAW 5 /* After a longer lag, the node withdraws the admission. */
#define P5_STREAM 6   /* A new stream does not reset the lag. */

#ifndef LEFT_OUT
#define LEFT_OUT 0
#endif
byte left_out = LEFT_OUT;
#define RULE(rule) (left_out != rule)

#define L 9
#define PING (L / 3) /* The interval between pings. */
#define LAG (L / 3 - 1)

/* Bit i is set if the point has not received a barrier that the node applied i ticks ago. The last bit saturates. */
byte pending;
#define AGE_MAX 4
#define OLDEST (pending >= 16 -> 4 : (pending >= 8 -> 3 : (pending >= 4 -> 2 : (pending >= 2 -> 1 : 0))))
#define NEWEST (pending & 1 -> 0 : (pending & 2 -> 1 : (pending & 4 -> 2 : OLDEST)))

bool keeps_up = true; /* The point has received every barrier within LAG ticks. */
bool admitted = true;
byte lease = L, pong; /* The point's remaining lease, and the renewal that is in flight to it. */
byte ping_age, stream_age = AGE_MAX, lag;

#define MIN(a, b) (a < b -> a : b)
#define MAX(a, b) (a > b -> a : b)
#define DOWN(time) time = (time > 0 -> time - 1 : 0)

inline measure_lag()
{
    lag = (RULE(P5_OLDEST) -> OLDEST : NEWEST);
    lag = (RULE(P5_STREAM) -> lag : MIN(lag, stream_age))
}

active proctype steps()
{
    do
    :: d_step { keeps_up && (lease == 0 || !admitted) -> assert(false) }
    :: d_step { MAX(lease, pong) > L - OLDEST || (admitted && OLDEST >= L / 3) -> assert(false) }

    /* --- Time advances only if the point is not about to exceed its lag or its ping interval ---------------------- */
    :: d_step { !keeps_up || (OLDEST < LAG && ping_age < PING && (pong == 0 || ping_age < LAG)) ->
        pending = (pending << 1 & 31) | (pending & 16);
        DOWN(lease); DOWN(pong);
        ping_age = MIN(ping_age + 1, PING); stream_age = MIN(stream_age + 1, AGE_MAX);
        measure_lag();
        admitted = admitted && (lag < (RULE(P5_KEEP) -> L / 3 : 1) || !RULE(P5_WITHDRAW)); lag = 0 }

    /* --- The node applies a barrier, responds to a ping, or obtains a new admission ------------------------------- */
    :: d_step { true -> pending = pending | 1 }
    :: d_step { pong == 0 ->
        measure_lag();
        pong = (admitted && lag < L / 3 && (pending == 0 || RULE(P5_RENEW)) -> L - (RULE(P5_SHORTEN) -> lag : 0) : 0);
        ping_age = 0; lag = 0 }
    :: d_step { !admitted -> measure_lag(); admitted = (lag < L / 3); lag = 0 }

    /* --- The point receives a renewal or the oldest barrier, starts to lag, reconnects, or exits ------------------ */
    :: d_step { pong > 0 -> lease = MAX(lease, pong); pong = 0 }
    :: d_step { pending > 0 -> pending = pending - (1 << OLDEST) }
    :: d_step { keeps_up -> keeps_up = false }
    :: d_step { !keeps_up -> stream_age = 0 }
    :: !keeps_up && lease == 0 -> break
    od
}
