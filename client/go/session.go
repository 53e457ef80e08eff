package lapse

import (
	"context"
	"crypto/x509"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"unsafe"
)

// A Request describes an access. The program must have authenticated everything that it states about the client.
// The client is identified by Subject if that is set, otherwise by Certificate, and otherwise by Token. A token of
// another subject than that client is denied.
type Request struct {
	Resource string `json:"resource"` // For example, "web/reports".
	Action   string `json:"action"`   // For example, "read".

	Subject     string            `json:"subject,omitempty"` // For example, "user:dev1".
	Token       string            `json:"token,omitempty"`   // A grant's bearer token.
	Certificate *x509.Certificate `json:"-"`                 // The client's verified certificate.
	Address     string            `json:"address,omitempty"` // The client's IP address, for grants that are bound to a network.
}

// A DeniedError reports that the agent has denied a request.
type DeniedError struct {
	Reason string // For example, "NO_GRANT". docs/reference/errors.md lists the reasons.
	Detail string
}

func (e *DeniedError) Error() string {
	return strings.TrimSuffix("lapse: access denied: "+e.Reason+": "+e.Detail, ": ")
}

// newDenial returns a *DeniedError. It returns an error that wraps ErrUnavailable instead if the reason describes the
// state of Lapse or of the program, and not the client's access.
func newDenial(reason, detail string) error {
	switch reason {
	case "STARTING", "STALE", "FENCED", "FAILED", "BUSY", "CLUSTER_TIMEOUT", "NO_CONNECTION", "AGENT_LOST", "SHUTDOWN":
		return fmt.Errorf("%w: %s", ErrUnavailable, strings.TrimSuffix(reason+": "+detail, ": "))
	}
	return &DeniedError{Reason: reason, Detail: detail}
}

// A TerminatedError reports why a session was terminated.
type TerminatedError struct {
	Reason string // A reason from the agent, such as "REVOKED" or "EXPIRED", or else "AGENT_LOST" or "SHUTDOWN".
	Detail string
}

func (e *TerminatedError) Error() string {
	return strings.TrimSuffix("lapse: session terminated: "+e.Reason+": "+e.Detail, ": ")
}

// A Session is an allowed access that is in progress. It is safe for concurrent use.
type Session struct {
	Subject string // The subject of the request, its token or its certificate.
	Grant   string // The ID of the grant that allowed the session.

	agent  *Agent
	run    *run
	name   string
	ctx    context.Context
	cancel context.CancelFunc

	upstreams  upstreams
	deadlineMs int64 // The deadline in the response to the check, in Unix milliseconds, or 0.

	// Agent.mu protects these two fields, so that the reader of the event stream never waits for a termination.
	warnings         chan Warning
	warnedDeadlineMs int64 // The deadline of the latest warning, or 0.

	mu       sync.Mutex
	conns    []net.Conn
	exchange *exchange // The HTTP/1 request that the session serves, or nil.
	err      *TerminatedError
	closed   bool
	failed   bool // A panic has interrupted a reset, so the session is never confirmed.
}

type sessionKey struct{}

// FromContext returns the session from whose context ctx is derived, or nil.
func FromContext(ctx context.Context) *Session {
	session, _ := ctx.Value(sessionKey{}).(*Session)
	return session
}

// Begin checks a request and starts a session, whose context is derived from ctx. The caller must close the session.
// The error is a *DeniedError, or wraps ErrUnavailable.
//
// Canceling ctx does not interrupt the check, because the agent could then start a session that is never closed.
func (a *Agent) Begin(ctx context.Context, request Request) (*Session, error) {
	s := &Session{agent: a}
	s.ctx, s.cancel = context.WithCancel(s.upstreams.observe(context.WithValue(ctx, sessionKey{}, s)))
	// Register the session first, because its termination can arrive before the response to the check.
	if !a.register(s, request.Address) {
		s.cancel()
		return nil, ErrUnavailable
	}
	err := s.check(request)
	var denied *DeniedError
	var terminated *TerminatedError
	switch {
	case errors.As(err, &denied):
		s.release(false)
		return nil, newDenial(denied.Reason, denied.Detail)
	case err != nil:
		s.Close()
		return nil, err
	case errors.As(s.Err(), &terminated):
		s.Close()
		return nil, newDenial(terminated.Reason, terminated.Detail)
	}
	return s, nil
}

// register adds a session to the current run, and returns false if there is none or its stream is interrupted.
func (a *Agent) register(s *Session, address string) bool {
	prefix := "#"
	if net.ParseIP(address) != nil { // A batch of confirmations relies on short names.
		prefix = address + " #"
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.run = a.run; s.run == nil || s.run.isInterrupted {
		return false
	}
	a.sequence++
	s.name = prefix + strconv.FormatUint(a.sequence, 10)
	a.sessions[s.name] = s
	s.run.open.Add(1)
	return true
}

// appendCheck appends the JSON body of the session's check. It avoids reflection, because it runs for every request.
func (s *Session) appendCheck(content []byte, request *Request) []byte {
	add := func(prefix, value string) {
		content, _ = jsontext.AppendQuote(append(content, prefix...), value) // It replaces invalid UTF-8 with U+FFFD.
	}
	add(`{"program":`, s.run.id)
	add(`,"connection":`, s.name)
	add(`,"resource":`, request.Resource)
	add(`,"action":`, request.Action)
	if request.Subject != "" {
		add(`,"subject":`, request.Subject)
	}
	if request.Token != "" {
		add(`,"token":`, request.Token)
	}
	if request.Address != "" {
		add(`,"address":`, request.Address)
	}
	if request.Certificate != nil {
		add(`,"certificate":`, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: request.Certificate.Raw})))
	}
	return append(content, '}')
}

func (s *Session) check(request Request) error {
	status, body, err := s.run.checks.post("/v1/check", s.appendCheck(make([]byte, 0, 256), &request))
	var decision struct {
		Permit     bool   `json:"permit"`
		Reason     string `json:"reason"`
		Detail     string `json:"detail"`
		Subject    string `json:"subject"`
		Grant      string `json:"grant"`
		DeadlineMs int64  `json:"deadline_ms"`
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	case status == http.StatusBadRequest || status == http.StatusRequestEntityTooLarge:
		return &DeniedError{Reason: "BAD_REQUEST", Detail: errorMessage(body)}
	case status != http.StatusOK || json.Unmarshal(body, &decision) != nil:
		return fmt.Errorf("%w: status %d: %s", ErrUnavailable, status, errorMessage(body))
	case !decision.Permit:
		return &DeniedError{Reason: decision.Reason, Detail: decision.Detail}
	}
	s.Subject, s.Grant, s.deadlineMs = decision.Subject, decision.Grant, decision.DeadlineMs
	return nil
}

// Context returns a context that is canceled when the session is terminated or closed.
//
// The connections of outgoing HTTP requests that use this context are reset when they are closed, so a canceled request
// leaves no data in the kernel's send buffer.
func (s *Session) Context() context.Context {
	return s.ctx
}

// Err returns a *TerminatedError if the session was terminated, and otherwise nil.
func (s *Session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		return nil
	}
	return s.err
}

// setExchange makes a termination close the connection of a request. If the session has already been terminated, it
// returns the denial instead.
func (s *Session) setExchange(e *exchange) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return newDenial(s.err.Reason, s.err.Detail)
	}
	s.exchange = e
	return nil
}

// Attach adds a connection that is reset when the session is terminated, such as a proxy's connection to its server.
// A reset interrupts blocked reads and writes, and discards the data in the kernel's send buffer.
// A wrapper around a TCP connection must have a NetConn method, as tls.Conn does.
func (s *Session) Attach(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || s.closed {
		s.contain(func() { reset(conn) })
		return
	}
	s.conns = append(s.conns, conn)
}

// Record makes the agent record the session in the audit log, however short it is. Call it before starting work that
// must be audited individually, and abandon that work on failure. The error wraps ErrUnavailable.
func (s *Session) Record() error {
	status, body, err := s.run.checks.post("/v1/connections", s.run.formatReport("record", s.name))
	if err != nil {
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	if status != http.StatusOK {
		return fmt.Errorf("%w: status %d: %s", ErrUnavailable, status, errorMessage(body))
	}
	return nil
}

// Close confirms that all work of the session has stopped. A revocation waits up to 3 seconds for this call, and then
// reports an exposure. Close does not wait for the agent, and further calls have no effect. It always returns nil.
func (s *Session) Close() error {
	s.release(true)
	return nil
}

func (s *Session) release(needsConfirmation bool) {
	s.mu.Lock() // Waits for a termination in progress, so that the confirmation follows the resets.
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.closed, s.conns, s.exchange = true, nil, nil
	s.cancel()
	switch {
	case !needsConfirmation:
		s.agent.mu.Lock()
		defer s.agent.mu.Unlock()
		s.agent.remove(s.name)
	case s.failed:
	case s.upstreams.isDrained():
		s.confirm(s.err != nil)
	default:
		go func() {
			s.upstreams.waitDrained()
			s.confirm(true)
		}()
	}
}

func (s *Session) confirm(isUrgent bool) {
	s.agent.mu.Lock()
	defer s.agent.mu.Unlock()
	s.agent.queueConfirmation(s.run, s.name)
	if isUrgent {
		s.run.requestFlush()
	}
}

func (s *Session) terminate(err *TerminatedError) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || s.closed {
		return
	}
	s.err = err
	// Reset first. A canceled handler could close a connection normally, and the kernel would then send its buffer.
	for _, conn := range s.conns {
		s.contain(func() { reset(conn) })
	}
	needsDenial := false
	if s.exchange != nil {
		s.contain(func() { needsDenial = s.exchange.terminate() })
	}
	s.cancel()
	if needsDenial && !s.contain(func() { s.exchange.deny(newDenial(err.Reason, err.Detail)) }) {
		s.contain(func() { reset(s.exchange.conn.Conn) })
	}
}

// contain runs a step that calls the program's own connection types, and returns false if it panics. The panic would
// otherwise terminate the sessions of all users. The caller holds s.mu.
func (s *Session) contain(step func()) (isComplete bool) {
	defer func() {
		if cause := recover(); !isComplete {
			s.failed = true
			s.agent.logf("lapse: cannot close the session %q; revocations fail until a restart: panic: %v\n%s", s.name, cause, debug.Stack())
		}
	}()
	step()
	return true
}

// reset closes the socket below conn. Closing a TLS connection itself would block while its peer does not read.
func reset(conn net.Conn) {
	socket := socketOf(conn)
	resetOnClose(socket)
	// Close has no effect on the connection while another descriptor refers to the socket, for example in a child process.
	control(socket, func(fd uintptr) {
		address := syscall.RawSockaddr{Family: syscall.AF_UNSPEC}
		if _, _, errno := syscall.Syscall(sysConnect, fd, uintptr(unsafe.Pointer(&address)), unsafe.Sizeof(address)); errno != 0 {
			syscall.Shutdown(int(fd), syscall.SHUT_RDWR) // A Unix socket cannot be disconnected.
		}
	})
	socket.Close()
}

// socketOf returns the connection below all wrappers.
func socketOf(conn net.Conn) net.Conn {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return socketOf(wrapper.NetConn())
	}
	return conn
}

// resetOnClose makes Close discard the data in the kernel's send buffer.
func resetOnClose(socket net.Conn) {
	if tcp, ok := socket.(interface{ SetLinger(int) error }); ok {
		tcp.SetLinger(0) // This fails only if the connection is already closed.
	}
}
