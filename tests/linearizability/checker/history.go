package main

// This file records the operations on one subject and one resource, and checks them against the model.

import (
	"math"
	"path/filepath"
	"sort"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"google.golang.org/grpc/codes"

	v1 "checker/lapse/v1"
)

const (
	never         = time.Duration(math.MaxInt64)
	checkTimeout  = 2 * time.Minute
	shortDuration = 400 * time.Millisecond
	// The tolerated delay of cluster time during a short grant. Each leader change can add 100 ms (G3).
	clockTolerance = 300 * time.Millisecond
)

var startTime = time.Now()

func now() time.Duration { return time.Since(startTime) }

// A knownGrant has the facts that responses have revealed about a grant.
type knownGrant struct {
	id                    string
	state                 v1.GrantState // The state in the latest response, which only steers the workload.
	isShort               bool
	activeSeen, firstSeen time.Duration // The times of the first response with a deadline, and of the first of all.
	expirySeen            time.Duration
}

type history struct {
	name string

	mutex       sync.Mutex
	grants      [maxGrants + 1]knownGrant
	deadlinesMs deadlines
	operations  []porcupine.Operation
}

func (h *history) subject() string  { return "user:" + h.name }
func (h *history) resource() string { return "db/" + h.name }

func (h *history) knownGrants() [maxGrants + 1]knownGrant {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.grants
}

// observe notes a grant of a response. It returns false if the grant's ID or deadline has changed, or if the grant has
// expired before its deadline.
func (h *history) observe(number int, g *v1.Grant) bool {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	known := &h.grants[number]
	known.state = g.State
	if known.id == "" {
		known.id, known.isShort, known.firstSeen = g.Id, g.DurationMs == shortDuration.Milliseconds(), now()
	}
	if g.ActivatedMs != 0 && known.activeSeen == 0 {
		h.deadlinesMs[number], known.activeSeen = g.DeadlineMs, now()
	}
	if g.State == expired && known.expirySeen == 0 {
		known.expirySeen = now()
	}
	return known.id == g.Id && (g.ActivatedMs == 0 || h.deadlinesMs[number] == g.DeadlineMs) &&
		(g.State != expired || g.EndRecordedMs >= g.DeadlineMs)
}

func (h *history) record(in input, out output, begin, end time.Duration, note string) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.operations = append(h.operations,
		porcupine.Operation{Input: in, Output: out, Call: int64(begin), Return: int64(end), Metadata: note})
}

// pickRevision returns the revision of the latest response, or sometimes an earlier one, as a delayed unlock has.
func (h *history) pickRevision() uint64 {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	revision, operations := uint64(1), h.operations
	if oneIn(4) {
		operations = operations[:len(operations)*3/4]
	}
	for _, op := range operations {
		if out := op.Output.(output); out.revision > revision {
			revision = out.revision
		}
	}
	return revision
}

// recordExpiries adds the operations that no client has called. Call it once, after the last response.
func (h *history) recordExpiries() {
	for number, g := range h.knownGrants() {
		if g.isShort && g.activeSeen != 0 {
			overdue := g.activeSeen + shortDuration + clockTolerance
			h.record(input{op: opOverdue, grant: number}, output{}, overdue, overdue, "")
		}
		if g.isShort && g.expirySeen != 0 {
			h.record(input{op: opDue, grant: number}, output{}, g.firstSeen, g.expirySeen, "")
			h.record(input{op: opExpire, grant: number}, output{}, g.firstSeen, g.expirySeen, "")
		}
	}
}

// allowLateAttempts lets the unanswered attempts of the selected writes take effect at any later time, unless a retry
// has succeeded (G1).
func (h *history) allowLateAttempts(isSelected func(operation) bool) {
	var succeeded requestSet
	for _, op := range h.operations {
		if op.Output.(output).code == codes.OK {
			succeeded |= op.Input.(input).id
		}
	}
	for i, op := range h.operations {
		if in := op.Input.(input); op.Output.(output).code == codes.Unknown && succeeded&in.id == 0 && isSelected(in.op) {
			h.operations[i].Return = int64(never)
		}
	}
}

// assignRows puts overlapping operations into different rows of the visualization.
func (h *history) assignRows() {
	sort.Slice(h.operations, func(a, b int) bool { return h.operations[a].Call < h.operations[b].Call })
	busyUntil := map[int]int64{}
	for i := range h.operations {
		op := &h.operations[i]
		for op.ClientId = 0; busyUntil[op.ClientId] >= op.Call; {
			op.ClientId++
		}
		busyUntil[op.ClientId] = op.Return
	}
}

// check returns the verdict. For "illegal" and "undecided", it writes Porcupine's visualization into the directory.
func (h *history) check(directory string) string {
	model := newModel(&h.deadlinesMs)
	var result porcupine.CheckResult
	var info porcupine.LinearizationInfo
	for _, level := range []struct {
		verdict   string
		mayBeLate func(operation) bool
	}{
		{"legal", func(operation) bool { return false }},
		{"legal with a late write that only ends access", func(op operation) bool { return onlyEndsAccess[op] }},
		{"legal with another late write", func(operation) bool { return true }},
	} {
		h.allowLateAttempts(level.mayBeLate)
		h.assignRows()
		if result, info = porcupine.CheckOperationsVerbose(model, h.operations, checkTimeout); result == porcupine.Ok {
			return level.verdict
		}
	}
	exitOnError(porcupine.VisualizePath(model, info, filepath.Join(directory, h.name+".html")))
	if result == porcupine.Unknown {
		return "undecided"
	}
	return "illegal"
}
