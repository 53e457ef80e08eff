package main

// This file is the specification: a sequential model of the grants and locks of one subject and one resource.

import (
	"fmt"

	"github.com/anishathalye/porcupine"
	"google.golang.org/grpc/codes"

	v1 "checker/lapse/v1"
)

const (
	maxGrants = 12 // Grants are numbered from 1.
	useLimit  = 3

	pending = v1.GrantState_PENDING
	active  = v1.GrantState_ACTIVE
	expired = v1.GrantState_EXPIRED
)

type operation string

const (
	// Writes.
	opRequest    operation = "request"
	opExtend     operation = "extend"
	opApprove    operation = "approve"
	opDeny       operation = "deny"
	opUse        operation = "use"
	opRevoke     operation = "revoke"
	opBulkRevoke operation = "bulk-revoke"
	opLock       operation = "lock"
	opUnlock     operation = "unlock"

	// Reads.
	opGet       operation = "get"
	opList      operation = "list"
	opListLocks operation = "list-locks"
	opCheck     operation = "check"

	// Observations.
	opReceived operation = "received" // A response has stated that all enforcement points deny the access.
	opEnforced operation = "enforced" // A response has stated that all sessions are closed.
	opPermit   operation = "permit"   // An agent has permitted access.
	opOpen     operation = "open"     // A session is still open.
	opDue      operation = "due"      // The log has passed a grant's deadline, but reads still show the grant as active.
	opExpire   operation = "expire"   // The cluster has recorded an expiry.
	opOverdue  operation = "overdue"  // A grant's deadline has passed on the checker's own clock.
)

var (
	requiredState  = map[operation]v1.GrantState{opApprove: pending, opDeny: pending, opUse: active, opRevoke: active}
	refusedByLock  = map[operation]bool{opRequest: true, opExtend: true, opApprove: true, opUse: true}
	onlyEndsAccess = map[operation]bool{opDeny: true, opRevoke: true, opBulkRevoke: true, opLock: true}
)

// A requestSet has one bit for each request ID of a history.
type requestSet uint64

type input struct {
	op        operation
	id        requestSet // 0 for a read.
	grant     int        // The grant to create, change or read.
	extends   int
	lock      v1.LockKind
	seen      uint64 // The revision that an unlock names, which is that of an earlier response.
	isCounted bool   // The new grant has a use limit.
	isShort   bool   // The new grant expires during the history.
}

type grantView struct {
	state v1.GrantState
	uses  uint32
}

type output struct {
	code                codes.Code // Unknown means that the call may or may not have taken effect.
	revision            uint64
	timeMs              int64 // The cluster time of a read.
	isReplayed, isFirst bool  // Both are false if the response has no field `replayed`.
	isAllowed, isLocked bool
	grants              [maxGrants + 1]grantView
}

type grant struct {
	grantView
	isCounted, wasApproved, isDue, isOverdue bool
	extends                                  int
	series                                   int // The first grant of a chain of extensions.
	permits                                  int
	revokedBy                                requestSet
}

type state struct {
	grants                      [maxGrants + 1]grant
	lockedBy                    [v1.LockKind_LOCK_RESOURCE + 1]requestSet
	lastLock                    [v1.LockKind_LOCK_RESOURCE + 1]uint64 // The latest lock has this revision, or a later one.
	isLastLockExact             [v1.LockKind_LOCK_RESOURCE + 1]bool   // The latest lock has exactly that revision.
	revision                    uint64                                // The highest revision in a response.
	applied, received, enforced requestSet
}

// deadlines has the deadline of each grant in cluster time. The cluster chooses them, so they parameterize the model.
type deadlines [maxGrants + 1]int64

func (s *state) locks() requestSet {
	return s.lockedBy[v1.LockKind_LOCK_SUBJECT] | s.lockedBy[v1.LockKind_LOCK_RESOURCE]
}

func (s *state) canExtend(number int) bool {
	for _, g := range s.grants {
		if g.extends == number && (g.state == pending || g.state == active) {
			return false
		}
	}
	return s.grants[number].state == active && !s.grants[number].isCounted
}

func (s *state) allows(timeMs int64, deadlinesMs *deadlines) bool {
	for number, g := range s.grants {
		if g.state == active && !g.isCounted && !g.isDue && !g.isOverdue && timeMs < deadlinesMs[number] {
			return s.locks() == 0
		}
	}
	return false
}

// revoke ends one series of grants, or all grants if the series is 0.
func (s *state) revoke(id requestSet, series int) {
	for i := range s.grants {
		g := &s.grants[i]
		if g.state == 0 || g.isDue || series != 0 && g.series != series {
			continue
		}
		g.revokedBy |= id
		if g.state == active {
			g.state = v1.GrantState_REVOKED
		} else if g.state == pending {
			g.state = v1.GrantState_CANCELLED
		}
	}
}

// isUnlockLate returns whether the latest lock is newer than the revision that the unlock names. If the lock's call was
// not answered, its revision is unknown, and either response of the unlock may be right.
func (s *state) isUnlockLate(in input, out output) bool {
	return s.lastLock[in.lock] > in.seen || !s.isLastLockExact[in.lock] && out.code == codes.FailedPrecondition
}

// apply executes a write that has not succeeded before, and returns its status.
func (s *state) apply(in input, out output) codes.Code {
	g := &s.grants[in.grant]
	switch {
	case requiredState[in.op] != 0 && g.state != requiredState[in.op],
		in.op == opExtend && !s.canExtend(in.extends),
		refusedByLock[in.op] && s.locks() != 0:
		return codes.FailedPrecondition
	case in.op == opUnlock && s.lockedBy[in.lock] == 0:
		return codes.NotFound
	case in.op == opUnlock && s.isUnlockLate(in, out):
		return codes.FailedPrecondition
	}
	switch in.op {
	case opRequest:
		g.state, g.isCounted, g.series = pending, in.isCounted, in.grant
	case opExtend:
		g.state, g.extends, g.series = pending, in.extends, s.grants[in.extends].series
	case opApprove:
		g.state, g.wasApproved = active, true
	case opDeny:
		g.state = v1.GrantState_DENIED
	case opUse:
		if g.uses++; g.isCounted && g.uses == useLimit {
			g.state = v1.GrantState_EXHAUSTED
		}
	case opRevoke:
		s.revoke(in.id, g.series)
	case opBulkRevoke:
		s.revoke(in.id, 0)
	case opLock:
		s.lockedBy[in.lock] |= in.id
		s.lastLock[in.lock], s.isLastLockExact[in.lock] = s.revision+1, false
		if out.code == codes.OK {
			s.lastLock[in.lock], s.isLastLockExact[in.lock] = out.revision, true
		}
	case opUnlock:
		s.lockedBy[in.lock] = 0
	}
	s.applied |= in.id
	return codes.OK
}

// step executes an operation, and returns whether its output is legal.
func (s *state) step(in input, out output, deadlinesMs *deadlines) bool {
	g := &s.grants[in.grant]
	isCurrent := out.code == codes.OK && out.revision >= s.revision
	if isCurrent {
		s.revision = out.revision
	}
	switch in.op {
	case opGet:
		return isCurrent && out.grants[in.grant] == g.grantView
	case opList:
		for number := range s.grants {
			isCurrent = isCurrent && out.grants[number] == s.grants[number].grantView
		}
		return isCurrent
	case opListLocks:
		return isCurrent && out.isLocked == (s.lockedBy[in.lock] != 0)
	case opCheck:
		return isCurrent && out.isAllowed == s.allows(out.timeMs, deadlinesMs)
	case opReceived:
		s.received |= in.id
		return true
	case opEnforced:
		s.enforced |= in.id
		return true
	case opPermit: // An agent may always deny, and may lag until the caller of a barrier has its response.
		if g.isCounted {
			g.permits++
		}
		return g.wasApproved && !g.isOverdue && g.permits <= useLimit && (g.revokedBy|s.locks())&s.received == 0
	case opOpen:
		return (g.revokedBy|s.locks())&s.enforced == 0
	case opDue:
		g.isDue = true
		return g.state == active
	case opExpire:
		g.state = expired
		return g.isDue
	case opOverdue:
		g.isOverdue = true
		return true
	}
	if s.applied&in.id != 0 {
		return out.code == codes.Unknown || out.code == codes.OK && !out.isFirst
	}
	code := s.apply(in, out)
	return out.code == codes.Unknown || out.code == code && (code != codes.OK || isCurrent && !out.isReplayed)
}

func describeOperation(in input, out output) string {
	text := fmt.Sprintf("%s(id=%x grant=%d extends=%d %v) -> %v revision=%d replayed=%t allowed=%t locked=%t",
		in.op, in.id, in.grant, in.extends, in.lock, out.code, out.revision, out.isReplayed, out.isAllowed, out.isLocked)
	for number, g := range out.grants {
		if g.state != 0 {
			text += fmt.Sprintf(" %d:%v/%d", number, g.state, g.uses)
		}
	}
	return text
}

func newModel(deadlinesMs *deadlines) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: func(before, in, out any) (bool, any) {
			s := before.(state)
			isLegal := s.step(in.(input), out.(output), deadlinesMs)
			return isLegal, s
		},
		DescribeOperation: func(in, out any) string { return describeOperation(in.(input), out.(output)) },
		DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
	}
}
