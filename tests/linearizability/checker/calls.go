package main

// This file translates the model's operations into gRPC calls, and their responses into outputs.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	v1 "checker/lapse/v1"
	_ "checker/lapse/v1/login" // All generated packages must build in a module.
)

// The operator makes all other calls.
var callers = map[operation]string{
	opRequest: "dev1", opExtend: "dev1", opApprove: "oncall", opDeny: "oncall", opUse: "proxy1",
}

// A cluster has each user's connections to all nodes.
type cluster map[string][]*grpc.ClientConn

func connect(endpoints []string, pki string) cluster {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(pki + "/ca.pem")))
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{
		MinConnectTimeout: 5 * time.Second,
		Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second},
	})
	c := cluster{}
	for _, user := range []string{"dev1", "oncall", "proxy1", "operator"} {
		pair := must(tls.LoadX509KeyPair(pki+"/"+user+".pem", pki+"/"+user+".key"))
		identity := credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}})
		for _, endpoint := range endpoints {
			c[user] = append(c[user], must(grpc.NewClient(endpoint, grpc.WithTransportCredentials(identity), reconnect)))
		}
	}
	return c
}

// pickNode returns an open connection to a random node, which may be frozen, isolated or removed.
func (c cluster) pickNode(op operation) *grpc.ClientConn {
	user, ok := callers[op]
	if !ok {
		user = "operator"
	}
	for ; ; time.Sleep(time.Millisecond) {
		node := pick(c[user]...)
		if node.GetState() == connectivity.Ready {
			return node
		}
		node.Connect()
	}
}

// actionOf gives counted grants their own action, so that only the intended checks consume their uses.
func actionOf(isCounted bool) string {
	if isCounted {
		return "spend"
	}
	return "read"
}

func (h *history) send(ctx context.Context, node *grpc.ClientConn, in input, wait v1.WaitLevel) (any, error) {
	grants, locks, known := v1.NewGrantsClient(node), v1.NewLocksClient(node), h.knownGrants()
	id, grantID, filter := fmt.Sprintf("%s-%x", h.name, in.id), known[in.grant].id, &v1.Filter{Resource: h.resource()}
	// The justification carries the grant's number, which identifies a grant whose request was never answered.
	request := &v1.RequestRequest{RequestId: id, Justification: strconv.Itoa(in.grant), DurationMs: 3600_000}
	target, lockName := h.resource(), "resource:"+h.resource()
	if in.lock == v1.LockKind_LOCK_SUBJECT {
		target, lockName = h.subject(), "subject:"+h.subject()
	}
	switch in.op {
	case opRequest:
		request.Subject, request.Resource, request.Actions = h.subject(), h.resource(), []string{actionOf(in.isCounted)}
		if in.isCounted {
			request.MaxUses = useLimit
		}
		if in.isShort {
			request.DurationMs = shortDuration.Milliseconds()
		}
		return grants.Request(ctx, request)
	case opExtend:
		request.Extends = known[in.extends].id
		return grants.Request(ctx, request)
	case opApprove:
		return grants.Approve(ctx, &v1.DecisionRequest{RequestId: id, GrantId: grantID})
	case opDeny:
		return grants.Deny(ctx, &v1.DecisionRequest{RequestId: id, GrantId: grantID, Comment: "test"})
	case opUse:
		return grants.Use(ctx, &v1.UseRequest{RequestId: id, GrantId: grantID})
	case opRevoke:
		return grants.Revoke(ctx, &v1.EndRequest{RequestId: id, GrantId: grantID, Reason: "test",
			OptionalWait: &v1.EndRequest_Wait{Wait: wait}})
	case opBulkRevoke:
		return grants.BulkRevoke(ctx, &v1.BulkRevokeRequest{RequestId: id, Filter: filter, Reason: "test",
			OptionalWait: &v1.BulkRevokeRequest_Wait{Wait: wait}})
	case opLock:
		lock := &v1.Lock{Kind: in.lock, Target: target, Reason: "test"}
		return locks.Lock(ctx, &v1.LockRequest{RequestId: id, Lock: lock, OptionalWait: &v1.LockRequest_Wait{Wait: wait}})
	case opUnlock:
		return locks.Unlock(ctx, &v1.RemoveRequest{RequestId: id, Name: lockName, Reason: "test", Revision: in.seen})
	case opGet:
		return grants.Get(ctx, &v1.GetRequest{GrantId: grantID})
	case opList:
		return grants.List(ctx, &v1.ListRequest{Filter: filter})
	case opListLocks:
		return locks.List(ctx, &v1.ListObjectsRequest{Prefix: lockName})
	case opCheck:
		return grants.Check(ctx, &v1.CheckRequest{Subject: h.subject(), Resource: h.resource(), Action: actionOf(false)})
	}
	panic("not a call: " + in.op)
}

func (h *history) parseResponse(response any) output {
	out := output{revision: response.(interface{ GetRevision() uint64 }).GetRevision()}
	if write, ok := response.(interface{ GetReplayed() bool }); ok {
		out.isReplayed, out.isFirst = write.GetReplayed(), !write.GetReplayed()
	}
	var grants []*v1.Grant
	switch response := response.(type) {
	case *v1.MutationResponse:
		grants = append(grants, response.Grant)
	case *v1.GetResponse:
		grants = append(grants, response.Grant)
	case *v1.ListResponse:
		grants = response.Grants
	case *v1.ListLocksResponse:
		out.isLocked = len(response.Locks) > 0
	case *v1.CheckResponse:
		out.isAllowed, out.timeMs = response.Allowed, response.TimeMs
	}
	for _, g := range grants {
		number := must(strconv.Atoi(g.Justification))
		out.grants[number] = grantView{g.State, g.Uses}
		if !h.observe(number, g) {
			out.code = codes.DataLoss // The model rejects this code.
		}
	}
	return out
}

// attempt sends one call to one node. It also returns the wait level that the response confirms, and a note for the
// visualization.
func (c cluster) attempt(h *history, in input, wait v1.WaitLevel) (output, v1.WaitLevel, string) {
	timeout := 500 * time.Millisecond
	if oneIn(10) { // These calls have unknown outcomes between the faults.
		timeout = randomDuration(5 * time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	sentWait := wait
	switch *defect {
	case "stale-reads":
		ctx = metadata.AppendToOutgoingContext(ctx, "lapse-stale", "1")
	case "no-barrier":
		sentWait = v1.WaitLevel_COMMITTED
	case "blind-unlocks": // An unlock then behaves like one that is applied late.
		in.seen = 0
	case "new-ids":
		in.id = requestSet(rand.Uint64())
	}
	node := c.pickNode(in.op)
	response, err := h.send(ctx, node, in, sentWait)
	result := status.Convert(err)
	note := node.Target() + " " + result.Message()
	switch result.Code() {
	case codes.OK:
		return h.parseResponse(response), wait, note
	case codes.Unknown, codes.Unavailable, codes.DeadlineExceeded:
		return output{code: codes.Unknown}, v1.WaitLevel_COMMITTED, note
	}
	if details := result.Details(); len(details) > 0 { // New access is denied, but sessions may be open.
		return output{revision: details[0].(*v1.OutcomeDetail).BarrierId}, v1.WaitLevel_RECEIVED, note
	}
	return output{code: result.Code()}, v1.WaitLevel_COMMITTED, note
}
