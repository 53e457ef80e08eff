package lapse_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"lapse"
)

// newPublicServer returns a running server whose handler reports what it has received.
func (f *fixture) newPublicServer() *httptest.Server {
	protect := f.agent.Middleware(func(*http.Request) lapse.Request {
		return lapse.Request{Resource: "web/public", Action: "read"}
	}, lapse.Public("/healthz", "/a%20b"), lapse.Public("/metrics"))
	server := httptest.NewUnstartedServer(protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasSession := lapse.FromContext(r.Context()) != nil
		fmt.Fprintf(w, "session=%t [%s%s]", hasSession, r.Header.Get("Authorization"), r.Header.Get("Upgrade"))
	})))
	server.Config.ConnContext = lapse.ConnContext
	server.Start()
	f.Cleanup(server.Close)
	return server
}

// getRaw sends a request with exactly this target. header is empty, or a line that ends with CRLF.
func (f *fixture) getRaw(server *httptest.Server, target, header string) *http.Response {
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n%s\r\n", target, header)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		f.Fatal(err)
	}
	return response
}

func TestOnlyExactPathsArePublic(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newPublicServer()
	for _, target := range []string{"/healthz", "/healthz?", "/healthz?verbose=/admin", "/metrics", "/a%20b"} {
		f.expectResponse(f.getRaw(server, target, ""), http.StatusOK, "session=false []")
	}
	for _, target := range []string{
		"/", "/healthz/", "/healthz/../admin", "/admin/../healthz", "/healthz%2F", "//healthz", "/%68ealthz", "/HEALTHZ",
		"/healthz;a", "/healthz#a", "/healthz%3F", "/healthzz", "/admin?/healthz", "http://localhost/healthz",
	} {
		if response := f.getRaw(server, target, ""); response.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s: got %d, want 401", target, response.StatusCode)
		}
	}
}

func TestPublicRouteReceivesNeitherTokenNorTunnel(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	server := f.newPublicServer()
	f.expectResponse(f.getRaw(server, "/healthz", "Authorization: Bearer lps_secret\r\n"), http.StatusOK, "[]")
	f.expectResponse(f.getRaw(server, "/healthz", "Authorization: Basic own\r\n"), http.StatusOK, "[Basic own]")
	f.expectResponse(f.getRaw(server, "/healthz", "Upgrade: h2c\r\n"), http.StatusOK, "[]")
	f.expectResponse(f.getRaw(server, "/healthz", "Upgrade: SPDY/3.1\r\n"), http.StatusForbidden, "BAD_REQUEST")
}

func TestPublicRouteWorksWithoutAgent(t *testing.T) {
	t.Parallel()
	address := "unix:" + filepath.Join(t.TempDir(), "absent.sock")
	agent, err := lapse.Start(lapse.Config{Program: "go-public", Address: address, ErrorLog: log.New(io.Discard, "", 0)})
	if err != nil {
		t.Fatal(err)
	}
	defer agent.Shutdown(context.Background())
	f := &fixture{T: t, agent: agent}
	server := f.newPublicServer()
	f.expectResponse(f.getRaw(server, "/healthz", ""), http.StatusOK, "session=false")
	f.expectResponse(f.getRaw(server, "/", ""), http.StatusServiceUnavailable, "retry later")
}

func TestInvalidPublicPathPanics(t *testing.T) {
	for _, path := range []string{"", "healthz", "*", "/healthz?verbose"} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("Public accepted %q", path)
				}
			}()
			lapse.Public(path)
		}()
	}
}
