// Package lapse enforces Lapse grants in a Go server or proxy, through a "lapse agent" on the same host.
//
// Each allowed request or connection is a [Session]. When its grant expires or is revoked, the package closes the
// session's connections and cancels its context. The revocation succeeds only after the program has closed the session.
//
// Use [Agent.Middleware] for HTTP handlers, [Agent.Wrap] for connections, and [Agent.Begin] for other work.
//
// The audit log records a session individually if it is long or is terminated, or after [Session.Record]. Other sessions
// are counted as uses of their grant.
//
// The package fails closed. If the agent exits or is silent for 5 seconds, all sessions are terminated. New sessions
// are denied until the agent is reachable again. Open sessions survive a shorter interruption of the event stream.
package lapse

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	defaultAddress = "unix:/run/lapse-agent/http.sock" // Any local account could take a port while the agent is stopped.
	silenceTimeout = 5 * time.Second                   // The agent sends a keepalive twice a second.
	readGrace      = time.Second                       // The last part of silenceTimeout, in which a process that was paused reads its keepalives.
	requestTimeout = 15 * time.Second                  // A check can wait for the cluster, if its grant has a use limit.
	idleTimeout    = 5 * time.Second                   // Shorter than the agent's, so that the agent never closes a pooled connection.
	retryInterval  = 200 * time.Millisecond
	poolSize       = 32
	maxResponse    = 16 << 10

	batchSize  = 200                   // This many session names fit into the 16 KiB that the agent accepts.
	batchDelay = 25 * time.Millisecond // Maximum time for which confirmations are collected. A termination sends them immediately.
)

// ErrUnavailable is wrapped by the error of a check that has no result, because the agent is unreachable, misconfigured
// or overloaded, or has no contact with the cluster.
var ErrUnavailable = errors.New("lapse: the agent is unavailable")

var (
	errSilent     = fmt.Errorf("the agent was silent for %v", silenceTimeout)
	errUnknownRun = errors.New("the agent has restarted, or has discarded this registration")
)

// Config describes a program and its agent.
type Config struct {
	// Program is required. It must be unique among the programs that use the agent, and must stay the same across
	// restarts, because a restart confirms that the connections of the previous process are closed. Several processes
	// in one network namespace can share it, if they also have the same Address. The further ones then register as
	// PROGRAM.lapse-worker-2, PROGRAM.lapse-worker-3 and so on.
	Program string

	// Address is "http://HOST:PORT" or "unix:/PATH". The default is $LAPSE_AGENT, or else
	// unix:/run/lapse-agent/http.sock.
	Address string

	// ErrorLog receives problems with the agent. The default is the standard logger.
	ErrorLog *log.Logger
}

// An Agent is a program's connection to "lapse agent". It is safe for concurrent use.
type Agent struct {
	config  Config
	host    string // The Host header of requests.
	streams *http.Transport

	name     string // The name of this process at the agent, or "" until it holds that name's lock.
	lock     nameLock
	watchers sync.WaitGroup // Counts the goroutines that watch other workers.

	registered chan struct{} // Receives a value when a run has started.
	stopping   context.Context
	stop       context.CancelFunc
	stopped    chan struct{}

	mu       sync.Mutex
	run      *run // The current run, or nil while new sessions are denied.
	latest   *run // The latest run, also if it is over.
	sequence uint64
	// The sessions that are open or whose confirmation is in progress. A session that is not closed outlives its run.
	sessions map[string]*Session
}

// A run is one registration of the program at the agent. It lasts until its event stream cannot be resumed.
type run struct {
	id      string
	lost    context.Context // Done when the run is over.
	open    sync.WaitGroup  // Counts the run's entries in Agent.sessions.
	drained chan struct{}   // Closed when the sessions of this run and of all earlier runs are confirmed.
	flush   chan struct{}   // Requests that the next batch of confirmations is sent without delay.
	watched sync.Map        // Its keys are the names of the other workers that are being watched.

	// Each kind of request has its own pool, so that a confirmation never waits behind a slow check.
	checks, confirmations *pool

	// Agent.mu protects the remaining fields.
	closed        []string // The names of the closed sessions that are not in a batch yet.
	isConfirming  bool     // Agent.confirmBatches is running.
	isInterrupted bool     // The event stream is being resumed, so new sessions are denied.
}

// Connect registers the program at the agent. It retries until it succeeds or ctx is done. Afterwards, the Agent
// reconnects automatically until Shutdown is called.
func Connect(ctx context.Context, config Config) (*Agent, error) {
	a, err := Start(config)
	if err != nil {
		return nil, err
	}
	select {
	case <-a.registered:
		return a, nil
	case <-ctx.Done():
		a.stop()
		<-a.stopped
		return nil, fmt.Errorf("%w at %s: %v", ErrUnavailable, a.config.Address, ctx.Err())
	}
}

// Start is like [Connect], but returns at once and registers the program in the background. Until that has succeeded,
// checks fail with ErrUnavailable, and only [Public] routes are served. It fails only if config is invalid.
func Start(config Config) (*Agent, error) {
	a, err := newAgent(config)
	if err != nil {
		return nil, err
	}
	a.stopping, a.stop = context.WithCancel(context.Background())
	a.registered = make(chan struct{}, 1)
	go a.maintainRegistration()
	return a, nil
}

func newAgent(config Config) (*Agent, error) {
	if config.Program == "" {
		return nil, errors.New("lapse: Config.Program is required")
	}
	if config.Address == "" {
		config.Address = os.Getenv("LAPSE_AGENT")
	}
	if config.Address == "" {
		config.Address = defaultAddress
	}
	if config.ErrorLog == nil {
		config.ErrorLog = log.Default()
	}
	a := &Agent{config: config, host: "localhost", stopped: make(chan struct{}), sessions: map[string]*Session{}}
	network, address := "unix", strings.TrimPrefix(config.Address, "unix:")
	if address == config.Address {
		parsed, err := url.Parse(address)
		if err != nil || parsed.Scheme != "http" || parsed.Port() == "" {
			return nil, fmt.Errorf("lapse: invalid agent address %q; use http://HOST:PORT or unix:/PATH", address)
		}
		network, address, a.host = "tcp", parsed.Host, parsed.Host
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, fmt.Errorf("%w; start the agent, or set LAPSE_AGENT or Config.Address to its address", err)
		}
		return conn, nil
	}
	a.streams = &http.Transport{DialContext: dial}
	return a, nil
}

// Shutdown denies new sessions, terminates the open ones, and waits until the program has closed them or ctx is done.
// Call it before the program exits. Otherwise, revocations of open sessions fail until the program has restarted.
func (a *Agent) Shutdown(ctx context.Context) error {
	a.stop()
	select {
	case <-a.stopped:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// logf writes to ErrorLog, and ignores a panic of its writer.
func (a *Agent) logf(format string, args ...any) {
	defer func() { recover() }()
	a.config.ErrorLog.Printf(format, args...)
}

// maintainRegistration starts one run after another until the Agent stops.
func (a *Agent) maintainRegistration() {
	defer close(a.stopped)
	for logged := ""; a.stopping.Err() == nil; sleep(a.stopping, retryInterval) {
		err := a.reserveName()
		if err == nil {
			err = a.serveRun()
		}
		if err != nil && err.Error() != logged {
			a.logf("lapse: cannot register at the agent; retrying: %v", err)
		}
		logged = fmt.Sprint(err)
	}
	if a.latest != nil {
		<-a.latest.drained
	}
	a.watchers.Wait()
	if a.name != "" {
		a.lock.release()
	}
}

// serveRun registers the program, and returns nil once the run is over. An ordinary registration confirms all earlier
// sessions. If one is still open, the run is draining instead, so that a single handler cannot cause an outage.
func (a *Agent) serveRun() error {
	lost, disconnect := context.WithCancel(context.Background())
	defer disconnect()
	a.mu.Lock()
	earlier, isDraining := a.latest, len(a.sessions) > 0
	a.mu.Unlock()
	stream := a.newStream(lost, disconnect, a.name, isDraining)
	defer stream.close()
	if err := stream.open(""); err != nil {
		return err
	}
	greeting, err := stream.next()
	if err != nil {
		return err
	}
	r := &run{id: greeting.Program, lost: lost, checks: a.newPool(lost), confirmations: a.newPool(lost)}
	r.flush, r.drained = make(chan struct{}, 1), make(chan struct{})
	a.mu.Lock()
	r.open.Add(1) // terminateRun releases this count, after which the run gets no new sessions.
	a.run, a.latest = r, r
	a.mu.Unlock()
	go func() {
		if isDraining {
			<-earlier.drained
			a.report(r, "drained", true)
		}
		r.open.Wait()
		close(r.drained)
	}()
	select {
	case a.registered <- struct{}{}:
	default:
	}
	a.watchWorkers(r, greeting.Workers)

	failed := make(chan error, 1)
	go func() {
		failed <- a.dispatchEvents(r, stream)
		disconnect()
	}()
	select {
	case err := <-failed:
		a.logf("lapse: lost the agent; denying access meanwhile: %v", err)
		a.terminateRun(r, "AGENT_LOST")
	case <-a.stopping.Done():
		a.terminateRun(r, "SHUTDOWN")
		<-r.drained
		disconnect()
		<-failed
	}
	return nil
}

// dispatchEvents terminates or warns each session that the stream names, and resumes the stream whenever it breaks.
// It returns the error that ends the run.
func (a *Agent) dispatchEvents(r *run, stream *eventStream) error {
	for {
		event, err := stream.next()
		if err != nil {
			a.mu.Lock()
			r.isInterrupted = true
			a.mu.Unlock()
			if event, err = stream.resume(r.id); err != nil {
				return err
			}
		}
		a.mu.Lock()
		r.isInterrupted = false
		for _, name := range event.Connections {
			if session := a.sessions[name]; session != nil {
				go session.terminate(&TerminatedError{Reason: event.Reason, Detail: event.Detail})
			} else {
				a.queueConfirmation(r, name) // The response to the check, or the confirmation, was lost.
			}
		}
		for _, name := range event.Expiring {
			if session := a.sessions[name]; session != nil {
				session.warn(event)
			}
		}
		a.mu.Unlock()
		r.requestFlush() // Some of the sessions may be closed already.
		a.watchWorkers(r, event.Workers)
		r.checks.closeExpired()
		r.confirmations.closeExpired()
	}
}

func (a *Agent) terminateRun(r *run, reason string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.run = nil
	r.open.Done()
	for _, session := range a.sessions {
		go session.terminate(&TerminatedError{Reason: reason})
	}
}

// queueConfirmation schedules the report that a session is closed. The caller holds a.mu.
func (a *Agent) queueConfirmation(r *run, name string) {
	r.closed = append(r.closed, name)
	if !r.isConfirming {
		r.isConfirming = true
		go a.confirmBatches(r)
	}
}

// confirmBatches confirms the queued sessions, one batch at a time, and returns when the queue is empty.
func (a *Agent) confirmBatches(r *run) {
	for hasMore := true; hasMore; {
		delay := time.NewTimer(batchDelay)
		select {
		case <-delay.C:
		case <-r.flush:
			delay.Stop()
		}
		a.mu.Lock()
		names := r.closed
		r.closed = nil
		a.mu.Unlock()
		for ; len(names) > batchSize; names = names[batchSize:] {
			a.confirm(r, names[:batchSize])
		}
		a.confirm(r, names)
		a.mu.Lock()
		hasMore = len(r.closed) > 0
		r.isConfirming = hasMore
		a.mu.Unlock()
	}
}

// confirm reports that sessions are closed, and removes them.
// Between two runs, the sessions are only removed. The next run then confirms them, either by its registration or when
// its stream names them.
func (a *Agent) confirm(r *run, names []string) {
	isAccepted := a.report(r, "ended", names)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, name := range names {
		if isAccepted || r == a.latest {
			a.remove(name)
		} else {
			a.queueConfirmation(a.latest, name)
		}
	}
}

// report sends a report with one field. It retries until that succeeds, and returns false once the run is over.
func (a *Agent) report(r *run, field string, value any) bool {
	for ; r.lost.Err() == nil; sleep(r.lost, retryInterval) {
		status, _, err := r.confirmations.post("/v1/connections", r.formatReport(field, value))
		if err == nil && status == http.StatusOK {
			return true
		}
	}
	return false
}

// formatReport returns the body of a report. value is a string, a slice of strings or a boolean.
func (r *run) formatReport(field string, value any) []byte {
	content, _ := json.Marshal(map[string]any{"program": r.id, field: value}) // These types cannot fail.
	return content
}

// remove removes the session with this name, if there is one. The caller holds a.mu.
func (a *Agent) remove(name string) {
	if session := a.sessions[name]; session != nil {
		delete(a.sessions, name)
		session.run.open.Done()
	}
}

func (r *run) requestFlush() {
	select {
	case r.flush <- struct{}{}:
	default:
	}
}

// errorMessage returns the message in the body of an error. The error for malformed HTTP is not JSON.
func errorMessage(body []byte) string {
	var failure struct{ Message string }
	if json.Unmarshal(body, &failure) != nil || failure.Message == "" {
		return strings.TrimSpace(string(body))
	}
	return failure.Message
}

// An event is the greeting, a request to terminate sessions, or a warning. A keepalive has none of these fields.
type event struct {
	// The greeting.
	Program string
	Workers []string

	// A request to terminate sessions.
	Connections    []string
	Reason, Detail string

	// A warning.
	Expiring    []string
	DeadlineMs  int64 `json:"deadline_ms"`
	RemainingMs int64 `json:"remaining_ms"`
	Grant       string
}

// An eventStream reads the server-sent events of one run, over one connection at a time.
type eventStream struct {
	ctx       context.Context
	transport *http.Transport
	url       string
	silence   *time.Timer               // Only a received line restarts it.
	contact   atomic.Pointer[time.Time] // The time of the latest line, or nil.
	body      io.Closer
	lines     *bufio.Scanner
}

// newStream returns a stream that is not open yet. It calls cancel, which must cancel ctx, when the agent is silent.
func (a *Agent) newStream(ctx context.Context, cancel func(), name string, isDraining bool) *eventStream {
	parameter := "program"
	if isDraining {
		parameter = "draining"
	}
	query := url.Values{"version": {"2"}, parameter: {name}}
	s := &eventStream{
		ctx:       ctx,
		transport: a.streams,
		url:       "http://" + a.host + "/v1/connections?" + query.Encode(),
		body:      http.NoBody,
	}
	s.silence = time.AfterFunc(silenceTimeout-readGrace, func() {
		time.Sleep(readGrace)
		if contact := s.contact.Load(); contact == nil || time.Since(*contact) >= silenceTimeout {
			cancel()
		}
	})
	return s
}

// open replaces the stream's connection. It continues the run with this ID, or starts a new run if id is empty.
func (s *eventStream) open(id string) error {
	s.body.Close()
	request, err := http.NewRequestWithContext(s.ctx, http.MethodGet, s.url, nil)
	if err != nil {
		return err
	}
	if id != "" {
		request.Header.Set("Last-Event-ID", id)
	}
	request.Close = true
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	s.body, s.lines = response.Body, bufio.NewScanner(response.Body)
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusGone:
		return errUnknownRun
	}
	s.lines.Scan()
	return fmt.Errorf("status %d: %s", response.StatusCode, errorMessage(s.lines.Bytes()))
}

// resume reopens the stream of a run, and returns its greeting. It retries until the run is lost or the agent is
// silent. An agent that does not listen has exited, and has thereby lost the run.
func (s *eventStream) resume(id string) (greeting event, err error) {
	for ; s.ctx.Err() == nil; sleep(s.ctx, retryInterval) {
		if err = s.open(id); err == nil {
			greeting, err = s.next()
		}
		if err == nil || err == errUnknownRun || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist) {
			return greeting, err
		}
	}
	return event{}, errSilent
}

func (s *eventStream) next() (event, error) {
	var e event
	for s.lines.Scan() {
		now := time.Now()
		s.contact.Store(&now)
		s.silence.Reset(silenceTimeout - readGrace)
		if line := s.lines.Text(); strings.HasPrefix(line, "data: ") {
			err := json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &e)
			return e, err
		}
	}
	switch err := s.lines.Err(); {
	case err == nil:
		return e, errors.New("the agent closed the event stream")
	case errors.Is(err, context.Canceled):
		return e, errSilent
	default:
		return e, err
	}
}

func (s *eventStream) close() {
	s.silence.Stop()
	s.body.Close()
}

func sleep(ctx context.Context, duration time.Duration) {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
