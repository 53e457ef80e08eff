/* A Spin model of docs/design/leases.md: when a barrier is done, no promise runs at the point for what was revoked.
 *
 *   point <--promise-- node <--lease, admission-- leader --> the point's instance is over, the barrier is done
 *                           ------- report ------>
 *
 * One point, one node, one revocation, the leader of term 1 and that of term 2. Nobody votes: a new leader may win at
 * any moment, and from then on nothing renews the old one's evidence. Each of the steps at the bottom may come at any
 * time, so messages are lost or late, and processes are slow, in every way.
 *
 * Durations are countdowns, moved by one tick. What a message allows counts down while it is under way, since it counts
 * from the sending of the ping that it answers. That ping itself takes no time here: if it did, less would be allowed.
 * For the same reason evidence is as fresh as can be until the new leader wins.
 *
 * Runs in which the point has received the revocation are of no interest: it denies.
 *
 * Each rule can be left out, and Spin finds what happens; tests/house/check_model.py does that for all. To read it:
 *   spin -DLEFT_OUT=P3 -search -bfs docs/model/leases.pml
 *   spin -DLEFT_OUT=P3 -k leases.pml.trail -p docs/model/leases.pml */

#define P1 1          /* a point is admitted only when its registration is committed */
#define P2 2          /* an admitted stream begins at a store with everything that the leader had applied */
#define P3 3          /* a promise counts from the sending of the point's ping */
#define P4_SENT 4     /* a node's lease counts from the sending of the node's ping */
#define P4_AGE 5      /* it is shorter on older evidence */
#define P4_READ 6     /* the leader looks how old that is after it has taken the ping */
#define P4_TERM 7     /* a node drops its lease when it learns of another term */
#define P4_FAR 8      /* older evidence is enough only once that is committed */
#define P5 9          /* after a cut a point is promised again only when it was admitted anew */
#define P6_WANT 10    /* a want that is repeated while its admission is under way is no withdrawal */
#define P6_LIFE 11    /* a node tells how old its process is: an earlier one may have promised until then */
#define P6_SESSION 12 /* what an earlier process has reported doesn't count any more */
#define P7_REPORT 13  /* LEASE_EXPIRED only when the last promise has run out that the node has reported, */
#define P7_LEASE 14   /* ... when the lease of an admitted point's node has, and what it promised last, */
#define P7_TERM 15    /* ... when promises of earlier terms have run out, or the node has told of them */
#define P7_FAR 16     /* ... which takes longer once older evidence is enough */
#define P7_CLOCK 17   /* who waits allows for the error of clocks */
#define P8_TERM 18    /* what a leader decides enters the log in its term, or not at all */
#define P8_ADMIT 19   /* from the decision on it refuses to admit the point */
#define P8_LEASE 20   /* ... and a node where the point is still admitted gets no lease */

#ifndef LEFT_OUT
#define LEFT_OUT 0
#endif
byte left_out = LEFT_OUT;
#define RULE(rule) (left_out != rule)

#define L 1       /* the longest promise */
#define LN_NEAR 2 /* the longest lease of a node */
#define LN_FAR 4  /* ... once it is committed that nodes are far */
#define X 1       /* how old evidence may be for all of that */
#define WAIT(time) (time + RULE(P7_CLOCK))

/* What is committed: the term in which it was, or 0 */
byte registered, revoked;
bool far;   /* LN_FAR instead of LN_NEAR */
bool ended; /* the point's instance */
bool done;  /* the barrier */

/* The point, and the promise that is under way to it */
byte promise, pong;

/* The node */
byte term = 1;
bool applied;       /* the revocation */
bool admitted;      /* the point */
byte lease, answer; /* the one that it has, and the one under way */
byte made;          /* until when the last promise runs */
byte born;          /* until when one of its earlier processes can */

/* Under way between node and leader. A report says: not admitted, and 1 + how long the last promise runs */
byte report, old_report; /* old: by a process that is gone */
bool repeated;           /* it had been said, and the admission is under way */
byte admission;          /* 1 + whether the leader had applied the revocation */

/* The leader of term 1 */
byte evidence = X + LN_FAR; /* it allows something so long */
byte looked = X + LN_FAR;   /* ... as it was when it looked last */
bool decided;               /* that the point's instance is over */

/* The leader that decides: that of term 1 until there is one of term 2 */
bool won;
bool complete = true, session = true; /* the node has reported in this term; by the process that it is now */
bool lets;                            /* the point is admitted */
byte earlier, reported, leased;       /* until when promises run: of earlier terms, as reported, under the last lease */
bool proposed;                        /* that the instance is over */
bool lost;                            /* it was proposed in term 1, and is not in the log of term 2 */

bool missed; /* one tick of the run is not seen by all clocks */
byte allowed;

#define DOWN(time) time = (time > 0 -> time - 1 : 0)
#define MIN(a, b) (a < b -> a : b)
#define MAX(a, b) (a > b -> a : b)
#define MORE (LN_FAR - LN_NEAR)
#define LN (far || !RULE(P4_FAR) -> LN_FAR : LN_NEAR)
#define OVER (proposed || ended)
#define LAST_PROMISE (1 + MAX(made, born))

/* The worst that clocks can do: those by which something is allowed are slow, those by which somebody waits are not. */
inline tick(point_and_old_leader, node)
{
    if
    :: point_and_old_leader ->
        DOWN(promise);
        if :: RULE(P3) -> DOWN(pong) :: else fi;
        if :: won -> DOWN(evidence) :: else fi
    :: else
    fi;
    if
    :: node ->
        DOWN(lease);
        if :: RULE(P4_SENT) -> DOWN(answer) :: else fi;
        DOWN(made);
        DOWN(born)
    :: else
    fi;
    DOWN(earlier);
    DOWN(reported);
    DOWN(leased)
}

#define EARLIER_RAN_OUT (!RULE(P7_TERM) || earlier <= (far && RULE(P7_FAR) -> 0 : MORE))
#define REPORTED_RAN_OUT (!RULE(P7_REPORT) || reported == 0)
#define LEASED_RAN_OUT (!RULE(P7_LEASE) || !lets || leased == 0)

active proctype steps()
{
    do
    :: d_step { done && promise > 0 -> assert(false) }

    /* --- Time --- */
    :: d_step { true -> tick(true, true) }
    :: d_step { !missed -> missed = true; tick(false, true) }
    :: d_step { !missed -> missed = true; tick(false, false) }

    /* --- The log --- */
    :: d_step { registered == 0 -> registered = 1 + won }
    :: d_step { revoked == 0 -> revoked = 1 + won; done = (registered == 0 || ended) }
    :: d_step { !won && !far -> far = true }
    :: d_step { proposed -> proposed = false; ended = true; done = (revoked > 0) }
    :: d_step { lost && !RULE(P8_TERM) -> lost = false; ended = true; done = (revoked > 0) }

    /* --- The point --- */
    :: d_step { pong > 0 -> promise = MAX(promise, pong); pong = 0 }

    /* --- The node --- */
    :: d_step { revoked > 0 && revoked <= term && !applied -> applied = true }
    /* Once it has applied the revocation, only a point that has received it gets a promise. */
    :: d_step { admitted && lease > 0 && !applied -> pong = L; made = WAIT(L) }
    :: d_step { answer > 0 -> lease = MAX(lease, answer); answer = 0 }
    :: d_step { admission > 0 && (admission == 1 || applied || !RULE(P2)) -> admission = 0; admitted = true }
    :: d_step { !admitted && report == 0 -> report = LAST_PROMISE; repeated = (admission > 0) }
    /* A cut, for a revocation before this one. */
    :: d_step { admitted && report == 0 -> report = LAST_PROMISE; repeated = false; admitted = !RULE(P5) }
    /* It learns of the new term, and takes no answer of the old one. */
    :: d_step { won && term == 1 ->
        term = 2; admitted = false; lease = (RULE(P4_TERM) -> 0 : lease);
        answer = 0; admission = 0; report = 0; repeated = false;
        evidence = 0; looked = 0; decided = false /* nobody hears the old leader any more */ }
    /* Its process dies, and another begins. */
    :: d_step { true ->
        old_report = (RULE(P6_SESSION) -> 0 : report); born = (RULE(P6_LIFE) -> WAIT(L) : 0);
        session = false; admitted = false; lease = 0; made = 0;
        answer = 0; admission = 0; report = 0; repeated = false }

    /* --- The leader of term 1, which may not know that it is the old one --- */
    :: d_step { term == 1 && !RULE(P4_READ) -> looked = evidence }
    :: d_step { term == 1 && (won || session) && !(decided && RULE(P8_LEASE)) ->
        allowed = (RULE(P4_READ) -> evidence : looked);
        allowed = (far || !RULE(P4_FAR) -> allowed : MAX(allowed, MORE) - MORE);
        answer = (RULE(P4_AGE) -> MIN(allowed, LN) : LN);
        leased = (won || answer == 0 -> leased : WAIT(LN + L));
        allowed = 0 }
    :: d_step { term == 1 && won && report > 0 ->
        admission = (registered == 1 && !decided -> 1 + (revoked == 1) : 0); report = 0; repeated = false }

    /* --- A new leader. What the old one had proposed is in its log, or lost --- */
    :: d_step { !won ->
        won = true; complete = false; session = false; lets = false; reported = 0; leased = 0;
        earlier = WAIT(X + LN_FAR + L); lost = (proposed && !RULE(P8_TERM)); proposed = false }

    /* --- The leader that decides --- */
    :: d_step { term == 2 && session && !(OVER && RULE(P8_LEASE)) -> answer = LN; leased = WAIT(LN + L) }
    :: atomic { report > 0 && term == 1 + won ->
        if
        :: session && lets && repeated && RULE(P6_WANT)
        :: else ->
            complete = true; session = true; lets = false; earlier = 0;
            reported = (report > 1 -> WAIT(report - 1) : 0);
            if
            :: (registered > 0 || !RULE(P1)) && !(OVER && RULE(P8_ADMIT)) -> lets = true; admission = 1 + (revoked > 0)
            :: true
            fi
        fi;
        report = 0; repeated = false }
    :: d_step { old_report > 0 ->
        lets = false; reported = (old_report > 1 -> WAIT(old_report - 1) : 0); old_report = 0 }
    /* LEASE_EXPIRED: for this revocation, or one before. */
    :: d_step { registered > 0 && !OVER && (complete -> REPORTED_RAN_OUT && LEASED_RAN_OUT : EARLIER_RAN_OUT) ->
        proposed = true; decided = !won }

    :: applied && promise == 0 && pong == 0 -> break /* there will be no more promises */
    od
}
