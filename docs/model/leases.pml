/* A Spin model of docs/design/leases.md. Property: once a barrier is complete, the enforcement point does not hold both a
 * lease and a cache that has the revoked grant. A second property: no leader ends an instance within one lease duration of
 * its activation.
 *
 *   point <--point lease-- node <--node lease, admission-- leader --> the instance ends, the barrier completes
 *                               --------- report -------->
 *
 * The model has one point, one node, one revocation, and the leaders of terms 1 and 2. Elections are not modelled. A new
 * leader may win at any moment, after which the old leader's quorum evidence is never renewed. Any step may occur at any
 * time, which covers lost messages, delayed messages and slow processes.
 *
 * Durations are countdowns that each tick decrements. A lease counts down while its message is in flight, because it starts
 * when the corresponding ping was sent. The ping itself takes no time, which is the worst case: a delay would only shorten
 * the lease. For the same reason, the old leader's evidence is as fresh as possible until the new leader wins.
 *
 * A run ends when the cache loses the grant, because the cache never moves back. For a point that synchronizes first,
 * `registered` stands for its activation.
 *
 * The store forgets an ended instance, which may then ask for a second registration. Either the node may lack
 * P1_ENDED, or the guard P1_CACHE, so each of these rules must suffice alone.
 *
 * Each rule can be removed, and tests/repository/check_model.py verifies that Spin then finds a violation. To see one:
 *   spin -DLEFT_OUT=P3 -search -bfs docs/model/leases.pml
 *   spin -DLEFT_OUT=P3 -k leases.pml.trail -p docs/model/leases.pml */

#define P1 1          /* A point is admitted only after its registration is committed. */
#define P2 2          /* An admitted stream starts only after the node has applied everything that the leader had applied. */
#define P3 3          /* A point's lease starts when the point sent its ping. */
#define P4_SENT 4     /* A node's lease starts when the node sent its ping. */
#define P4_AGE 5      /* A node's lease is shorter if the leader's evidence is older. */
#define P4_READ 6     /* The leader reads the age of its evidence after it has received the ping. */
#define P4_TERM 7     /* A node drops its lease when it learns of another term. */
#define P4_FAR 8      /* The longer limit for distant nodes applies only after it is committed. */
#define P5 9          /* After a node cuts a point off, it renews that point's lease only after a new admission. */
#define P6_WANT 10    /* An admission request that is repeated while the admission is in flight is not a withdrawal. */
#define P6_LIFE 11    /* A node reports the age of its process, because an earlier process may have renewed leases until then. */
#define P6_SESSION 12 /* The leader ignores reports from an earlier process of the node. */
#define P7_REPORT 13  /* LEASE_EXPIRED requires that the last point lease that the node reported has expired. */
#define P7_LEASE 14   /* For an admitted point, it also requires that the node's lease and any renewal under it have expired. */
#define P7_TERM 15    /* It also requires that point leases of earlier terms have expired, or that the node has reported them. */
#define P7_FAR 16     /* That wait is longer once the limit for distant nodes applies. */
#define P7_CLOCK 17   /* Every wait includes a margin for clock error. */
#define P8_TERM 18    /* A leader's decision enters the log in that leader's term, or not at all. */
#define P8_ADMIT 19   /* After deciding LEASE_EXPIRED, the leader refuses to admit the point. */
#define P8_LEASE 20   /* After that decision, a node at which the point is still admitted receives no lease. */
#define P10 21        /* A point that a barrier has skipped gets no lease until it has received its activation. */
#define P1_ENDED 22   /* A node does not register an instance that already has a cache. */
#define P1_CACHE 23   /* A guard without a lease discards its cache if its instance may have been registered again. */
#define P10_FIRST 24  /* The leader waits for one lease duration after it has applied an activation. */
#define P10_TERM 25   /* A new leader starts that wait again. */
#define P3_SLEW 26    /* The clocks of points and nodes count the time that a time service hides by slowing them. */
#define P7_SLEW 27    /* The leader's clock omits the time that a time service adds by accelerating it. */

#ifndef LEFT_OUT
#define LEFT_OUT 0
#endif
byte left_out = LEFT_OUT;
#define RULE(rule) (left_out != rule)

#define L 1       /* Maximum lease of a point. */
#define LN_NEAR 2 /* Maximum lease of a node. */
#define LN_FAR 4  /* Maximum lease of a node once the log records that nodes are distant. */
#define X 1       /* Maximum age of evidence that allows a full node lease. */
#define WAIT(time) (time + RULE(P7_CLOCK))

/* Committed state. Each byte is the term in which the entry was committed, or 0. */
byte registered, revoked;
bool far;   /* LN_FAR applies instead of LN_NEAR. */
bool ended; /* The point's instance has ended. */
bool awaited; /* The point was registered and active when the barrier was opened. */
bool done;  /* The barrier is complete. */

/* The point's remaining lease, and the renewal that is in flight to it. */
byte promise, pong;
bool cached = true; /* The point's cache has the grant. */
/* A second registration: 1 if the node lacks P1_ENDED, 2 if the guard lacks P1_CACHE, and 0 if there is none. */
byte second;
bool resynced; /* The point has received the resync that precedes the first pong of the second registration. */

/* The node */
byte term = 1;
bool applied;       /* The node has applied the revocation. */
bool admitted;      /* The point is admitted. */
byte lease, answer; /* The node's remaining lease, and the renewal that is in flight to it. */
byte made;          /* Remaining time of the last point lease that this process granted. */
byte born;          /* Maximum remaining time of a point lease that an earlier process granted. */

/* Messages between the node and the leader. A report means "not admitted". Its value is 1 + the remaining time of the last point lease. */
byte report, old_report; /* old_report is from a process that has exited. */
bool repeated;           /* The report repeats an earlier one whose admission is in flight. */
byte admission;          /* 1 + whether the leader had applied the revocation. */

/* The leader of term 1 */
byte evidence = X + LN_FAR; /* Time for which the leader's evidence still allows a lease. */
byte looked = X + LN_FAR;   /* The value of `evidence` when the leader last read it. */
bool decided;               /* The leader has decided to end the point's instance. */

/* The current leader: that of term 1 until a leader of term 2 is elected. */
bool won;
bool complete = true, session = true; /* The node has reported in this term, and its current process has reported. */
bool lets;                            /* The leader has admitted the point. */
byte earlier, reported, leased;       /* Remaining point leases: from earlier terms, as reported, and under the last node lease. */
byte first;                           /* Remaining time in which the instance may obtain its first lease. */
bool proposed;                        /* The end of the instance has been proposed. */
bool lost;                            /* It was proposed in term 1, but is not in the log of term 2. */

byte young; /* Remaining time of one lease duration since the activation. Only the second property reads it. */
bool missed; /* Some clocks have missed a tick. This happens at most once in a run. */
byte allowed;

#define DOWN(time) time = (time > 0 -> time - 1 : 0)
#define MIN(a, b) (a < b -> a : b)
#define MAX(a, b) (a > b -> a : b)
#define MORE (LN_FAR - LN_NEAR)
#define LN (far || !RULE(P4_FAR) -> LN_FAR : LN_NEAR)
#define OVER (proposed || ended)
#define LAST_PROMISE (1 + MAX(made, born))

/* Models the worst clock error: clocks that limit a lease run slow, and clocks that time a wait do not. */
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
    DOWN(leased);
    DOWN(first);
    DOWN(young)
}

inline activate()
{
    registered = 1 + won; young = L; first = (RULE(P10_FIRST) -> L : 0)
}

inline register_again()
{
    activate(); ended = false; decided = false
}

#define EARLIER_RAN_OUT (!RULE(P7_TERM) || earlier <= (far && RULE(P7_FAR) -> 0 : MORE))
#define REPORTED_RAN_OUT (!RULE(P7_REPORT) || reported == 0)
#define LEASED_RAN_OUT (!RULE(P7_LEASE) || !lets || leased == 0)

active proctype steps()
{
    do
    :: d_step { done && promise > 0 && cached -> assert(false) }

    /* --- Time ----------------------------------------------------------------------------------------------------- */
    :: d_step { true -> tick(true, true) }
    :: d_step { !missed -> missed = true; tick(false, true) }
    :: d_step { !missed -> missed = true; tick(false, false) }
    /* A slew exceeds the margin for clock error, so without its correction, clocks can disagree about any number of ticks. */
    :: d_step { true -> tick(RULE(P3_SLEW), true) }
    :: d_step { true -> tick(RULE(P7_SLEW), RULE(P7_SLEW)) }

    /* --- The log -------------------------------------------------------------------------------------------------- */
    :: d_step { registered == 0 -> activate() }
    :: d_step { revoked == 0 -> revoked = 1 + won; awaited = (registered > 0); done = (registered == 0 || ended) }
    /* The store has forgotten the ended instance, and registers it again. A complete barrier does not wait for it. */
    :: d_step { ended && second == 0 -> second = 1; register_again() }
    :: d_step { ended && second == 0 && !RULE(P1_ENDED) -> second = 2; register_again() }
    :: d_step { !won && !far -> far = true }
    :: d_step { proposed -> proposed = false; ended = true; done = (revoked > 0) }
    :: d_step { lost && !RULE(P8_TERM) -> lost = false; ended = true; done = (revoked > 0) }

    /* --- The point ------------------------------------------------------------------------------------------------ */
    :: d_step { pong > 0 -> promise = MAX(promise, pong); pong = 0 }
    :: atomic { admitted && applied -> cached = false; break } /* It receives the revocation, or completes a snapshot. */
    :: atomic { admitted && second > 0 && !resynced ->
        resynced = true; cached = (second == 2 || promise > 0 || !RULE(P1_CACHE));
        if :: !cached -> break :: else fi }

    /* --- The node ------------------------------------------------------------------------------------------------- */
    :: d_step { revoked > 0 && revoked <= term && !applied -> applied = true }
    /* A point gets renewals while the barrier waits for it (lag.pml). A point that the barrier has skipped gets a lease
     * only after it has received its activation, and thus the revocation. */
    :: d_step { admitted && lease > 0 && (second > 0 -> resynced : !applied || awaited || !RULE(P10)) ->
        pong = L; made = WAIT(L) }
    :: d_step { answer > 0 -> lease = MAX(lease, answer); answer = 0 }
    :: d_step { admission > 0 && (admission == 1 || applied || !RULE(P2)) -> admission = 0; admitted = true }
    :: d_step { !admitted && report == 0 -> report = LAST_PROMISE; repeated = (admission > 0) }
    /* The node cuts the point off because of an earlier revocation. */
    :: d_step { admitted && report == 0 -> report = LAST_PROMISE; repeated = false; admitted = !RULE(P5) }
    /* The node learns of the new term, and ignores responses from the old term. */
    :: d_step { won && term == 1 ->
        term = 2; admitted = false; lease = (RULE(P4_TERM) -> 0 : lease);
        answer = 0; admission = 0; report = 0; repeated = false;
        evidence = 0; looked = 0; decided = false /* The old leader's messages are now ignored. */ }
    /* The node's process dies and restarts. */
    :: d_step { true ->
        old_report = (RULE(P6_SESSION) -> 0 : report); born = (RULE(P6_LIFE) -> WAIT(L) : 0);
        session = false; admitted = false; lease = 0; made = 0;
        answer = 0; admission = 0; report = 0; repeated = false }

    /* --- The leader of term 1, which may be unaware that it has been replaced ------------------------------------- */
    :: d_step { term == 1 && !RULE(P4_READ) -> looked = evidence }
    :: d_step { term == 1 && (won || session) && !(decided && RULE(P8_LEASE)) ->
        allowed = (RULE(P4_READ) -> evidence : looked);
        allowed = (far || !RULE(P4_FAR) -> allowed : MAX(allowed, MORE) - MORE);
        answer = (RULE(P4_AGE) -> MIN(allowed, LN) : LN);
        leased = (won || answer == 0 -> leased : WAIT(LN + L));
        allowed = 0 }
    :: d_step { term == 1 && won && report > 0 ->
        admission = (registered == 1 && !decided -> 1 + (revoked == 1) : 0); report = 0; repeated = false }

    /* --- A new leader is elected. The old leader's proposal is either in its log or lost -------------------------- */
    :: d_step { !won ->
        won = true; complete = false; session = false; lets = false; reported = 0; leased = 0;
        first = (registered > 0 && RULE(P10_TERM) -> L : 0);
        earlier = WAIT(X + LN_FAR + L); lost = (proposed && !RULE(P8_TERM)); proposed = false }

    /* --- The current leader --------------------------------------------------------------------------------------- */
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
    /* The leader decides LEASE_EXPIRED, for this revocation or an earlier one. */
    :: d_step { registered > 0 && !OVER && first == 0 && (complete -> REPORTED_RAN_OUT && LEASED_RAN_OUT : EARLIER_RAN_OUT) ->
        assert(young == 0); proposed = true; decided = !won }

    :: applied && !awaited && !ended && second == 0 && promise == 0 && pong == 0 -> break /* No further lease follows. */
    od
}
