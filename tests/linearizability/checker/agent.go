package main

// This file is a client of docs/reference/agent-protocol.md. Unlike the session packages, it keeps its sessions open
// while the agent is down, so that a wrong confirmation becomes visible.

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

type agent struct {
	client   http.Client
	socket   string
	runID    atomic.Value // A string, which is empty between runs.
	inUse    sync.RWMutex // Each session holds a read lock, because a new run asserts that no session is open.
	sessions sync.Map     // The context.CancelFunc that closes each session, by name.
}

func connectAgent(socket string) *agent {
	a := &agent{socket: socket}
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	a.client.Transport = &http.Transport{MaxIdleConnsPerHost: 64, DialContext: dial}
	a.runID.Store("")
	go func() {
		for ; ; time.Sleep(50 * time.Millisecond) {
			a.followTerminations()
			a.inUse.Lock()
			a.runID.Store("")
			a.inUse.Unlock()
		}
	}()
	return a
}

// followTerminations closes the sessions that the agent names, until its stream fails.
func (a *agent) followTerminations() {
	response, err := a.client.Get("http://localhost/v1/connections?version=2&program=checker")
	if err != nil {
		return
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		var event struct {
			Program     string
			Connections []string
		}
		if json.Unmarshal(bytes.TrimPrefix(lines.Bytes(), []byte("data:")), &event) == nil && event.Program != "" {
			a.runID.Store(event.Program)
		}
		for _, name := range event.Connections {
			if closeSession, ok := a.sessions.Load(name); ok {
				closeSession.(context.CancelFunc)()
			}
		}
	}
}

type decision struct {
	Permit bool
	Grant  string
}

// post returns a denial after any error, because faults kill the agent.
func (a *agent) post(path string, body map[string]any) (result decision) {
	response, err := a.client.Post("http://localhost"+path, "application/json", bytes.NewReader(must(json.Marshal(body))))
	if err == nil {
		defer response.Body.Close()
		_ = json.NewDecoder(response.Body).Decode(&result)
	}
	return result
}

// runSession checks an access. After a permit, it keeps the session open until its termination, or for up to 5 s.
func (a *agent) runSession(w *workload) {
	if !a.inUse.TryRLock() {
		return
	}
	defer a.inUse.RUnlock()
	runID, name := a.runID.Load(), fmt.Sprint(rand.Uint64())
	session, closeSession := context.WithTimeout(context.Background(), randomDuration(pick(time.Second, 5*time.Second)))
	defer closeSession()
	a.sessions.Store(name, closeSession)
	defer a.sessions.Delete(name)

	begin := now()
	w.pendingChecks.Add(1)
	result := a.post("/v1/check", map[string]any{"program": runID, "connection": name,
		"subject": w.subject(), "resource": w.resource(), "action": actionOf(w.agentsConsumeUses)})
	w.pendingChecks.Add(-1)
	if !result.Permit {
		return
	}
	number := 0 // The model rejects a permit under an unknown grant.
	for i, g := range w.knownGrants() {
		if g.id == result.Grant {
			number = i
		}
	}
	w.record(input{op: opPermit, grant: number}, output{}, begin, now(), a.socket)
	<-session.Done()
	w.record(input{op: opOpen, grant: number}, output{}, now(), now(), a.socket)
	a.post("/v1/connections", map[string]any{"program": runID, "ended": name})
}
