package main

// This file generates the random calls of one history.

import (
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	v1 "checker/lapse/v1"
)

// Porcupine's search is exponential in the number of concurrent operations, so histories are small.
const (
	clientsPerHistory = 4
	writesPerHistory  = 60 // Each write needs a bit in a requestSet.
	maxPendingChecks  = 3
	maxAttempts       = 40
)

var lockKinds = []v1.LockKind{v1.LockKind_LOCK_SUBJECT, v1.LockKind_LOCK_RESOURCE}

type workload struct {
	history
	cluster cluster
	agents  []*agent
	// If the agents consume the uses, the model only bounds their permits, and no call depends on the use counts.
	agentsConsumeUses bool

	lastWrite, lastGrant, pendingChecks atomic.Int32
	sessions                            sync.WaitGroup
}

func (w *workload) startSession(a *agent) {
	w.sessions.Go(func() { a.runSession(w) })
}

// read makes one attempt, and returns whether it was answered.
func (w *workload) read(in input) bool {
	begin := now()
	out, _, note := w.cluster.attempt(&w.history, in, v1.WaitLevel_COMMITTED)
	if out.code != codes.Unknown {
		w.record(in, out, begin, now(), note)
	}
	return out.code != codes.Unknown
}

// write retries at random nodes with one request ID, and sometimes gives up. Its unanswered attempts form one
// operation, which lasts until the first definite response.
func (w *workload) write(in input, wait v1.WaitLevel) {
	first, end, unanswered, attempts := now(), never, "", maxAttempts
	if oneIn(8) {
		attempts = 1
	}
	for ; attempts > 0 && end == never; attempts-- {
		begin := now()
		out, confirmed, note := w.cluster.attempt(&w.history, in, wait)
		if out.code == codes.Unknown {
			unanswered += note + "; "
			time.Sleep(randomDuration(50 * time.Millisecond))
			continue
		}
		end = now()
		w.record(in, out, begin, end, note)
		if confirmed == v1.WaitLevel_ENFORCED {
			w.record(input{op: opEnforced, id: in.id}, output{}, end+1, end+1, "")
		}
		if confirmed != v1.WaitLevel_COMMITTED {
			w.record(input{op: opReceived, id: in.id}, output{}, end+1, end+1, "")
			for _, a := range w.agents {
				w.startSession(a)
			}
		}
	}
	if unanswered != "" {
		w.record(in, output{code: codes.Unknown}, first, end, unanswered)
	}
}

// pickGrant returns a grant that was last seen in the state that the operation needs, sometimes another grant, or 0.
// It returns no short grant for a write whose outcome would depend on the exact time.
func (w *workload) pickGrant(op operation) int {
	wanted, known := requiredState[op], w.knownGrants()
	if wanted == 0 {
		wanted = active
	}
	dependsOnTime := op == opExtend || op == opUse || op == opRevoke
	for _, number := range rand.Perm(len(known)) {
		g := known[number]
		if g.id != "" && (g.state == wanted || oneIn(20)) && !(g.isShort && dependsOnTime) {
			return number
		}
	}
	return 0
}

func (w *workload) pickWrite() input {
	in := input{lock: pick(lockKinds...), op: pick(opRequest, opRequest, opApprove, opApprove, opDeny, opExtend, opExtend,
		opUse, opUse, opUse, opUse, opRevoke, opRevoke, opRevoke, opBulkRevoke, opLock,
		opUnlock, opUnlock, opUnlock, opUnlock)}
	in.grant = w.pickGrant(in.op)
	if in.grant == 0 || w.agentsConsumeUses && (in.op == opUse || in.op == opRevoke) {
		in.op, in.grant = opApprove, w.pickGrant(opApprove)
	}
	if in.grant == 0 {
		in.op = pick(opRequest, opRequest, opUnlock)
	}
	if in.op == opRequest {
		in.grant, in.isCounted = int(w.lastGrant.Add(1)), w.agentsConsumeUses || oneIn(3)
		in.isShort = !in.isCounted && oneIn(3)
	} else if in.op == opExtend {
		in.grant, in.extends = int(w.lastGrant.Add(1)), in.grant
	} else if in.op == opUnlock {
		in.seen = w.pickRevision()
	}
	return in
}

func (w *workload) runClient() {
	for n := w.lastWrite.Add(1); n <= writesPerHistory; n = w.lastWrite.Add(1) {
		time.Sleep(randomDuration(40 * time.Millisecond))
		if number := w.pickGrant(opGet); number != 0 && !w.agentsConsumeUses {
			w.read(input{op: pick(opGet, opList, opListLocks, opCheck, opCheck), grant: number, lock: pick(lockKinds...)})
		}
		in, wait := w.pickWrite(), v1.WaitLevel_COMMITTED
		if in.id = 1 << n; in.grant > maxGrants {
			continue
		}
		if in.op == opRevoke || in.op == opBulkRevoke || in.op == opLock {
			wait = pick(v1.WaitLevel_COMMITTED, v1.WaitLevel_RECEIVED, v1.WaitLevel_ENFORCED, v1.WaitLevel_ENFORCED)
		}
		copies := 1
		if oneIn(6) {
			copies = 2
		}
		runConcurrently(copies, func() { w.write(in, wait) })
		if w.pendingChecks.Load() < maxPendingChecks {
			w.startSession(pick(w.agents...))
		}
	}
}

// finish completes the history after the last fault. Its reads detect lost changes and late writes.
func (w *workload) finish() {
	for _, a := range w.agents {
		w.startSession(a)
	}
	reads := []input{{op: opListLocks, lock: lockKinds[0]}, {op: opListLocks, lock: lockKinds[1]}}
	if !w.agentsConsumeUses {
		reads = append(reads, input{op: opCheck}, input{op: opList})
	}
	for _, in := range reads {
		for !w.read(in) {
			time.Sleep(time.Millisecond)
		}
	}
	w.recordExpiries()
}
