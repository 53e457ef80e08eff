package lapse

// These tests use their own server, because the agent cannot be made to split, repeat or omit a response.

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// newTestPool returns a pool whose connections are served by serve, and the function that cancels its context.
func newTestPool(t *testing.T, serve func(net.Conn)) (*pool, context.CancelFunc) {
	path := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	agent, err := newAgent(Config{Program: "pool", Address: "unix:" + path})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	return agent.newPool(ctx), cancel
}

// readBodies returns an iterator over the bodies of a connection's requests.
func readBodies(conn net.Conn) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		for reader := bufio.NewReader(conn); ; {
			request, err := http.ReadRequest(reader)
			if err != nil {
				return
			}
			if body, _ := io.ReadAll(request.Body); !yield(string(body)) {
				return
			}
		}
	}
}

func formatResponse(status, header, body string) string {
	return fmt.Sprintf("HTTP/1.1 %s\r\n%sContent-Length: %d\r\n\r\n%s", status, header, len(body), body)
}

func TestEachRequestIsSentOnceAndReceivesItsOwnResponse(t *testing.T) {
	t.Parallel()
	behaviours := []string{"plain", "split", "chunked", "error", "close", "surplus", "truncated", "dropped"}
	var received sync.Map
	p, _ := newTestPool(t, func(conn net.Conn) {
		for body := range readBodies(conn) {
			if _, isRepeated := received.LoadOrStore(body, true); isRepeated {
				t.Errorf("%q was sent twice", body)
			}
			var behaviour string
			var random int
			fmt.Sscan(body, &behaviour, &random)
			response := formatResponse("200 OK", "", body)
			cut := random % len(response)
			switch behaviour {
			case "split":
				io.WriteString(conn, response[:cut])
				time.Sleep(time.Millisecond)
				response = response[cut:]
			case "chunked":
				response = fmt.Sprintf("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body)
			case "error":
				response = formatResponse("503 Service Unavailable", "", body)
			case "close":
				io.WriteString(conn, formatResponse("200 OK", "connection: close\r\n", body))
				conn.Read(make([]byte, 1))
				return
			case "surplus":
				response += formatResponse("200 OK", "", "another decision")
			case "truncated":
				io.WriteString(conn, response[:cut])
				return
			case "dropped":
				return
			}
			io.WriteString(conn, response)
		}
	})
	var clients sync.WaitGroup
	for seed := range uint64(2 * poolSize) {
		clients.Go(func() {
			random := rand.New(rand.NewPCG(seed, 0))
			for step := range 20 {
				behaviour := behaviours[random.IntN(len(behaviours))]
				request := fmt.Sprint(behaviour, " ", random.IntN(1000), " seed ", seed, " step ", step)
				status, body, err := p.post("/", []byte(request))
				if isLost := behaviour == "truncated" || behaviour == "dropped"; isLost != (err != nil) {
					t.Errorf("%s: got the error %v", request, err)
				} else if !isLost && (string(body) != request || (status == http.StatusOK) == (behaviour == "error")) {
					t.Errorf("%s: got %d %q", request, status, body)
				}
			}
		})
	}
	clients.Wait()
}

func TestIdleConnectionIsReplacedIfReadable(t *testing.T) {
	t.Parallel()
	conns := make(chan net.Conn, 1)
	p, _ := newTestPool(t, func(conn net.Conn) {
		for body := range readBodies(conn) {
			io.WriteString(conn, formatResponse("200 OK", "", body))
			conns <- conn
		}
	})
	post := func(request string) net.Conn {
		if _, body, err := p.post("/", []byte(request)); err != nil || string(body) != request {
			t.Fatalf("%s: got %q and %v", request, body, err)
		}
		return <-conns
	}
	conn := post("first")
	if post("second") != conn {
		t.Error("the connection was not reused")
	}
	conn.Close()
	io.WriteString(post("after a close"), formatResponse("200 OK", "", "another decision"))
	post("after a surplus response")
}

func TestExpiredConnectionIsClosed(t *testing.T) {
	t.Parallel()
	closed := make(chan struct{})
	p, _ := newTestPool(t, func(conn net.Conn) {
		for body := range readBodies(conn) {
			io.WriteString(conn, formatResponse("200 OK", "", body))
		}
		close(closed)
	})
	p.post("/", nil)
	p.idle[0].lastUsed = time.Now().Add(-idleTimeout)
	p.closeExpired()
	<-closed
}

func TestLostRunInterruptsRequests(t *testing.T) {
	t.Parallel()
	var waiting, clients sync.WaitGroup
	waiting.Add(poolSize) // The counter becomes negative if the pool exceeds its size.
	p, cancel := newTestPool(t, func(conn net.Conn) {
		for range readBodies(conn) {
			waiting.Done()
		}
	})
	for range 2 * poolSize {
		clients.Go(func() {
			_, _, err := p.post("/", nil)
			if timeout, ok := err.(net.Error); err == nil || (ok && timeout.Timeout()) {
				t.Errorf("got %v, want an interruption", err)
			}
		})
	}
	waiting.Wait()
	cancel()
	clients.Wait()
}
