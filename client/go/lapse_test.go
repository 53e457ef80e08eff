package lapse_test

// These tests require a cluster and an agent. tests/e2e/agent/test_packages.py starts both and runs "go test".

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lapse"
)

const exitExposed = 5 // The exit code of "lapse revoke" if a session is still open.

var sequence atomic.Int32

// A fixture has a registered program, and an active grant of dev1 for a resource of its own.
type fixture struct {
	*testing.T
	agent   *lapse.Agent
	program string
	request lapse.Request
	grant   string

	shutdown context.Context // Limits the final Shutdown.
}

func newFixture(t *testing.T) *fixture {
	return newNamedFixture(t, fmt.Sprint("go-", sequence.Add(1)))
}

func newNamedFixture(t *testing.T, program string) *fixture {
	if os.Getenv("LAPSE_TEST_PKI") == "" {
		t.Fatal("no cluster is running; run tests/e2e/agent/test_packages.py")
	}
	f := &fixture{T: t, program: program, shutdown: context.Background()}
	f.request = lapse.Request{Subject: "user:dev1", Resource: "web/" + f.program, Action: "read"}
	f.grant, _ = f.cli("dev1", "request", "--resource", f.request.Resource, "--action", "read", "--duration", "1h", "--reason", "test", "--output", "id")
	f.expectExit(0, "approve", f.grant)
	var err error
	if f.agent, err = lapse.Connect(context.Background(), lapse.Config{Program: f.program}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.agent.Shutdown(f.shutdown) })
	f.waitAllowed(f.request)
	return f
}

func pkiFile(name string) string {
	return filepath.Join(os.Getenv("LAPSE_TEST_PKI"), name)
}

func (f *fixture) cli(user string, args ...string) (output string, code int) {
	command := exec.Command("lapse", args...)
	command.Env = append(os.Environ(), "LAPSE_CERTIFICATE="+pkiFile(user+".pem"), "LAPSE_KEY="+pkiFile(user+".key"))
	stdout, _ := command.Output()
	return strings.TrimSpace(string(stdout)), command.ProcessState.ExitCode()
}

func (f *fixture) expectExit(want int, args ...string) {
	f.Helper()
	if output, code := f.cli("oncall", args...); code != want {
		f.Errorf("lapse %v exited with %d, want %d: %s", args, code, want, output)
	}
}

// eventually retries until the condition holds. The timeout of "go test" limits it.
func eventually(condition func() bool) {
	for !condition() {
		time.Sleep(50 * time.Millisecond)
	}
}

func (f *fixture) waitAllowed(request lapse.Request) {
	eventually(func() bool {
		session, err := f.agent.Begin(context.Background(), request)
		return err == nil && session.Close() == nil
	})
}

func (f *fixture) waitEnforced() {
	eventually(func() bool {
		_, code := f.cli("oncall", "barrier", f.grant)
		return code == 0
	})
}

// newServer returns a server that has not been started.
func (f *fixture) newServer(request lapse.Request, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewUnstartedServer(f.agent.Middleware(func(*http.Request) lapse.Request { return request })(handler))
	server.Config.ConnContext = lapse.ConnContext
	f.Cleanup(server.Close)
	return server
}

func (f *fixture) get(server *httptest.Server, authorization string) *http.Response {
	request, _ := http.NewRequest(http.MethodGet, server.URL, nil)
	request.Header.Set("Authorization", authorization)
	response, err := server.Client().Do(request)
	if err != nil {
		f.Fatal(err)
	}
	return response
}

func (f *fixture) expectResponse(response *http.Response, status int, body string) {
	f.Helper()
	defer response.Body.Close()
	if got, _ := io.ReadAll(response.Body); response.StatusCode != status || !strings.Contains(string(got), body) {
		f.Errorf("got %d %q, want %d %q", response.StatusCode, got, status, body)
	}
}

func TestRevocationResetsSharedSocket(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	duplicates := make(chan *os.File, 1)
	server.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			duplicate, _ := conn.(*net.TCPConn).File()
			duplicates <- duplicate
		}
	}
	server.Start()
	response := f.get(server, "")
	duplicate := <-duplicates
	defer duplicate.Close()
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	if _, err := duplicate.WriteString("late"); err == nil {
		t.Fatal("the socket is still connected")
	}
	if _, err := io.ReadAll(response.Body); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("reading the response: %v, want a reset", err)
	}
}

type panickingConn struct{ net.Conn }

func (panickingConn) Close() error { panic("the connection is broken") }

func TestPanicFailsOnlyItsSession(t *testing.T) {
	t.Parallel()
	f := newNamedFixture(t, "go-failed") // test_packages.py resolves this program's exposure.
	session, err := f.agent.Begin(context.Background(), f.request)
	if err != nil {
		t.Fatal(err)
	}
	other, peer := net.Pipe()
	session.Attach(panickingConn{})
	session.Attach(other)
	go func() {
		<-session.Context().Done()
		session.Close()
	}()
	f.expectExit(exitExposed, "revoke", f.grant, "--reason", "laptop lost")
	if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("reading the session's other connection: %v, want EOF", err)
	}
	f.grant, _ = f.cli("dev1", "request", "--resource", f.request.Resource, "--action", "read", "--duration", "1h", "--reason", "test", "--output", "id")
	f.expectExit(0, "approve", f.grant)
	f.waitAllowed(f.request)
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	f.shutdown = expired // The failed session is never confirmed.
}

func TestRevocationWaitsForHandler(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	cause, finish := make(chan error, 1), make(chan struct{})
	server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		cause <- lapse.FromContext(r.Context()).Err()
		<-finish
	})
	server.EnableHTTP2 = true
	server.StartTLS()
	response := f.get(server, "")
	f.expectExit(exitExposed, "revoke", f.grant, "--reason", "laptop lost")
	var terminated *lapse.TerminatedError
	if err := <-cause; !errors.As(err, &terminated) || terminated.Reason != "REVOKED" {
		t.Errorf("Err() = %v, want REVOKED", err)
	}
	if _, err := io.ReadAll(response.Body); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("reading the response: %v, want a reset", err)
	}
	close(finish)
	f.waitEnforced()
}

func TestHijackedConnectionOutlivesHandler(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
		conn, _, _ := w.(http.Hijacker).Hijack()
		go func() {
			defer conn.Close()
			io.WriteString(conn, "ready\n")
			io.Copy(conn, conn)
		}()
	})
	server.Start()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	io.WriteString(conn, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
	if !lines.Scan() || lines.Text() != "ready" {
		t.Fatalf("got %q, want ready", lines.Text())
	}
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	if io.WriteString(conn, "echo\n"); lines.Scan() {
		t.Error("the connection is open after a successful revocation")
	}
}

func TestOnlyUpgradedRequestIsRecordedAndAllAreTerminated(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var open atomic.Int32
	for range 450 { // These sessions need three batches.
		session, err := f.agent.Begin(context.Background(), f.request)
		if err != nil {
			t.Fatal(err)
		}
		open.Add(1)
		go func() {
			<-session.Context().Done()
			open.Add(-1)
			session.Close()
		}()
	}
	server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
		conn, _, _ := w.(http.Hijacker).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
		<-r.Context().Done()
	})
	server.Start()
	defer f.get(server, "").Body.Close()
	var recorded int
	eventually(func() bool {
		output, _ := f.cli("operator", "sessions")
		recorded = strings.Count(output, f.program+": ")
		return recorded > 0
	})
	if recorded != 1 {
		t.Errorf("%d sessions are recorded, want 1", recorded)
	}
	f.cli("oncall", "revoke", f.grant, "--reason", "laptop lost")
	f.waitEnforced()
	if n := open.Load(); n != 0 {
		t.Errorf("%d sessions are open after a successful revocation", n)
	}
}

func TestTokenIdentifiesClient(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	request := lapse.Request{Resource: f.request.Resource, Action: "read"}
	server := f.newServer(request, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s [%s]", lapse.FromContext(r.Context()).Subject, r.Header.Get("Authorization"))
	})
	server.Start()
	request.Token, _ = f.cli("dev1", "token", f.grant)
	f.waitAllowed(request)
	f.expectResponse(f.get(server, "Bearer "+request.Token), http.StatusOK, "user:dev1 []")
	named := f.newServer(lapse.Request{Resource: request.Resource, Action: "read", Subject: "user:dev2"}, func(http.ResponseWriter, *http.Request) {})
	named.Start()
	f.expectResponse(f.get(named, "Bearer "+request.Token), http.StatusForbidden, "NO_GRANT")
	request.Subject = "user:dev2"
	var denied *lapse.DeniedError
	if _, err := f.agent.Begin(context.Background(), request); !errors.As(err, &denied) || denied.Reason != "OTHER_SUBJECT" {
		t.Fatalf("got %v, want a denial of another subject's token", err)
	}
	f.expectResponse(f.get(server, ""), http.StatusUnauthorized, "NO_SUBJECT")
	f.expectResponse(f.get(server, "Bearer lps_short"), http.StatusForbidden, "BAD_REQUEST")
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	f.expectResponse(f.get(server, "Bearer "+request.Token), http.StatusUnauthorized, "UNKNOWN_TOKEN")
}

func TestInvalidRequestIsDeniedWithTheMessageOfTheAgent(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	_, err := f.agent.Begin(context.Background(), lapse.Request{Resource: f.request.Resource, Action: "read", Token: "lps_short"})
	var denied *lapse.DeniedError
	if !errors.As(err, &denied) || !strings.HasPrefix(denied.Detail, "token must be") {
		t.Fatalf("got %v, want a denial with the agent's message", err)
	}
}

func TestUnverifiedCertificateIsIgnored(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	certificate, err := tls.LoadX509KeyPair(pkiFile("dev1.pem"), pkiFile("dev1.key"))
	if err != nil {
		t.Fatal(err)
	}
	server := f.newServer(lapse.Request{Resource: f.request.Resource, Action: "read"}, func(http.ResponseWriter, *http.Request) {})
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	server.Client().Transport.(*http.Transport).TLSClientConfig.Certificates = []tls.Certificate{certificate}
	f.expectResponse(f.get(server, ""), http.StatusUnauthorized, "NO_SUBJECT")
}

func TestOnlyWebSocketUpgradesReachHandler(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			w.WriteHeader(http.StatusAccepted)
		}
	})
	server.Start()
	want := map[string]int{"WebSocket": 202, "h2c": 200, "SPDY/3.1": 403, "websocket, h2c": 403, "websocket;h2c": 403}
	for protocols, status := range want {
		request, _ := http.NewRequest(http.MethodGet, server.URL, nil)
		request.Header["Upgrade"] = strings.Split(protocols, ";")
		response, err := server.Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		f.expectResponse(response, status, "")
	}
}

func listInterfaces(w http.ResponseWriter) string {
	_, flusher := w.(http.Flusher)
	_, hijacker := w.(http.Hijacker)
	_, notifier := w.(http.CloseNotifier)
	_, pusher := w.(http.Pusher)
	_, readerFrom := w.(io.ReaderFrom)
	_, stringWriter := w.(io.StringWriter)
	return fmt.Sprint(flusher, hijacker, notifier, pusher, readerFrom, stringWriter)
}

func TestWriterKeepsOptionalInterfaces(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for _, usesHTTP2 := range []bool{false, true} {
		server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
			if got, want := listInterfaces(w), r.Header.Get("Interfaces"); got != want {
				t.Errorf("%s: got %s, want %s", r.Proto, got, want)
			}
		})
		protected := server.Config.Handler
		server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Interfaces", listInterfaces(w))
			protected.ServeHTTP(w, r)
		})
		server.EnableHTTP2 = usesHTTP2
		server.StartTLS()
		f.expectResponse(f.get(server, ""), http.StatusOK, "")
	}
}

func TestTerminationKeepsSharedUpstreamConnection(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	finish := make(chan struct{})
	upstream := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-finish
		io.WriteString(w, "complete")
	}))
	upstream.EnableHTTP2 = true
	upstream.StartTLS()
	defer upstream.Close()
	bystander := f.get(upstream, "")
	target, _ := url.Parse(upstream.URL)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = upstream.Client().Transport
	server := f.newServer(f.request, proxy.ServeHTTP)
	server.Start()
	defer f.get(server, "").Body.Close()
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	close(finish)
	f.expectResponse(bystander, http.StatusOK, "complete")
}

func TestSessionLastsUntilUpstreamDataIsSent(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0") // The test never reads from its connections.
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	upstream, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	session, err := f.agent.Begin(context.Background(), f.request)
	if err != nil {
		t.Fatal(err)
	}
	httptrace.ContextClientTrace(session.Context()).GotConn(httptrace.GotConnInfo{Conn: upstream})
	for written := 0; written == 0; { // The write fills all buffers and then times out, unless it starts too late.
		upstream.SetWriteDeadline(time.Now().Add(500 * time.Millisecond))
		written, _ = upstream.Write(make([]byte, 32<<20))
	}
	session.Close()
	f.expectExit(exitExposed, "revoke", f.grant, "--reason", "laptop lost")
	upstream.Close()
	f.waitEnforced()
}

func TestUploadedFilesAreRemoved(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	paths := make(chan string, 1)
	server := f.newServer(f.request, func(_ http.ResponseWriter, r *http.Request) {
		r.ParseMultipartForm(0)
		file, _, _ := r.FormFile("report")
		defer file.Close()
		paths <- file.(*os.File).Name()
	})
	server.Start()
	form := "--x\r\nContent-Disposition: form-data; name=report; filename=a\r\n\r\norders\r\n--x--\r\n"
	response, err := http.Post(server.URL, "multipart/form-data; boundary=x", strings.NewReader(form))
	if err != nil {
		t.Fatal(err)
	}
	f.expectResponse(response, http.StatusOK, "")
	if path := <-paths; os.Remove(path) == nil {
		t.Errorf("%s still exists after the response", path)
	}
}

func TestMiddlewareRequiresConnContext(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newServer(f.request, func(http.ResponseWriter, *http.Request) {})
	server.Config.ConnContext = nil
	server.Start()
	f.expectResponse(f.get(server, ""), http.StatusInternalServerError, "misconfigured")
}

func TestShutdownKeepsNameUntilSessionsAreClosed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	session, err := f.agent.Begin(context.Background(), f.request)
	if err != nil {
		t.Fatal(err)
	}
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	if err := f.agent.Shutdown(expired); err == nil {
		t.Error("Shutdown succeeded although a session is open")
	}
	<-session.Context().Done()
	if _, err := f.agent.Begin(context.Background(), f.request); !errors.Is(err, lapse.ErrUnavailable) {
		t.Errorf("Begin() = %v, want ErrUnavailable", err)
	}
	if !isNameLocked(t, f.program) {
		t.Error("the name is free although a session is open")
	}
	session.Close()
	f.agent.Shutdown(context.Background())
	// A child process of another test shares the lock between its fork and its exec.
	eventually(func() bool { return !isNameLocked(t, f.program) })
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
}

func TestRequestWithoutResponseReceivesDenial(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	starts := []func(http.ResponseWriter, *http.Request){
		func(http.ResponseWriter, *http.Request) {},
		func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "buffered") },
		func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) },
	}
	var waiting, finished sync.WaitGroup
	for _, start := range starts {
		for _, listen := range []func(*httptest.Server){(*httptest.Server).Start, (*httptest.Server).StartTLS} {
			start := start
			server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") == "short" {
					return
				}
				start(w, r)
				io.Copy(w, readerFunc(func([]byte) (int, error) {
					waiting.Done()
					<-r.Context().Done()
					return 0, io.EOF
				}))
				if _, err := io.WriteString(w, "secret"); err == nil {
					t.Error("a write succeeded after the termination")
				}
			})
			listen(server)
			f.expectResponse(f.get(server, "short"), http.StatusOK, "") // The next request reuses this connection.
			waiting.Add(1)
			finished.Go(func() {
				f.expectResponse(f.get(server, ""), http.StatusForbidden, "access denied: REVOKED\n")
			})
		}
	}
	waiting.Wait()
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	finished.Wait()
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(buffer []byte) (int, error) {
	return f(buffer)
}

func TestRequestWithoutResponseReceives503AtShutdown(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newServer(f.request, func(_ http.ResponseWriter, r *http.Request) {
		go f.agent.Shutdown(context.Background())
		<-r.Context().Done()
	})
	server.Start()
	f.expectResponse(f.get(server, ""), http.StatusServiceUnavailable, "retry later")
}

func TestConnectionIsResetIfDataIsUnsentOrResponseHasStarted(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const size = 1 << 20 // This fits into the kernel's send buffer, but not into the client's receive buffer.
	var waiting sync.WaitGroup
	server := f.newServer(f.request, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/large":
			w.Write(make([]byte, size))
			return
		case "/started":
			w.Write(make([]byte, 8192)) // This exceeds the buffers of net/http.
		}
		waiting.Done()
		<-r.Context().Done()
	})
	// With two checks for a request, the outer session must also reset the connection.
	other := newFixture(t)
	inner := other.agent.Middleware(func(*http.Request) lapse.Request { return other.request })
	nested := f.newServer(f.request, inner(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		waiting.Done()
		<-r.Context().Done()
	})).ServeHTTP)
	server.Start()
	nested.Start()
	send := func(server *httptest.Server, paths ...string) net.Conn {
		conn, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		waiting.Add(1)
		for _, path := range paths {
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path)
		}
		return conn
	}
	conns := []net.Conn{send(server, "/large", "/"), send(server, "/started"), send(nested, "/")}
	waiting.Wait()
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	for i, conn := range conns {
		data, err := io.ReadAll(conn)
		if !errors.Is(err, syscall.ECONNRESET) || len(data) >= size || strings.Contains(string(data), "denied") {
			t.Errorf("connection %d: got %d bytes and %v, want a reset without a denial", i, len(data), err)
		}
	}
}

func TestHandlerThatOutlivesItsRequestLeavesConnectionToNextClient(t *testing.T) {
	t.Parallel()
	f, other := newFixture(t), newFixture(t)
	for _, isNextProtected := range []bool{true, false} {
		started, finish := make(chan struct{}, 2), make(chan struct{})
		next := http.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			started <- struct{}{}
			<-finish
			io.WriteString(w, "complete")
		}))
		if isNextProtected {
			next = other.agent.Middleware(func(*http.Request) lapse.Request { return other.request })(next)
		} else {
			f = newFixture(t)
		}
		server := f.newServer(f.request, func(_ http.ResponseWriter, r *http.Request) {
			started <- struct{}{}
			<-finish
		})
		slow := http.TimeoutHandler(server.Config.Handler, time.Millisecond, "timeout")
		server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				next.ServeHTTP(w, r)
			} else {
				slow.ServeHTTP(w, r)
			}
		})
		server.Start()
		f.expectResponse(f.get(server, ""), http.StatusServiceUnavailable, "timeout")
		<-started
		go func() {
			<-started
			f.expectExit(exitExposed, "revoke", f.grant, "--reason", "laptop lost")
			close(finish)
		}()
		response, err := server.Client().Post(server.URL, "", nil) // The client does not retry a POST request.
		<-finish
		if err != nil {
			t.Fatal(err)
		}
		f.expectResponse(response, http.StatusOK, "complete")
		f.waitEnforced()
	}
}
