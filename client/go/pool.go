package lapse

// This file sends POST requests to the agent.
//
// Every session waits for one such request, so the calling goroutine writes it and reads the response itself.
// http.Transport would pass it through two further goroutines, which costs more CPU time than the rest of a session.

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// errStale reports that the agent had closed a connection before the request was sent, so a retry is safe.
var errStale = errors.New("the agent has closed the connection")

// A pool has up to poolSize HTTP/1.1 connections to the agent. It is safe for concurrent use.
type pool struct {
	agent *Agent
	ctx   context.Context // When it is done, all connections are closed and all requests fail.
	slots chan struct{}   // Has one element for each request in progress.

	mu   sync.Mutex
	idle []*pooledConn // In the order of their last use.
}

// A pooledConn serves one request at a time.
type pooledConn struct {
	net.Conn
	raw      syscall.RawConn
	reader   *bufio.Reader
	request  []byte // Reused for each request.
	lastUsed time.Time
	unwatch  func() bool // Detaches the connection from the pool's context.
}

func (a *Agent) newPool(ctx context.Context) *pool {
	return &pool{agent: a, ctx: ctx, slots: make(chan struct{}, poolSize)}
}

// post sends JSON content, and returns the response. It fails after requestTimeout, which includes the time in which
// all connections are busy. The agent receives the request at most once.
func (p *pool) post(path string, content []byte) (status int, body []byte, err error) {
	start := time.Now()
	deadline := start.Add(requestTimeout)
	if err := p.acquireSlot(); err != nil {
		return 0, nil, err
	}
	defer func() { <-p.slots }()
	for {
		conn := p.takeIdle()
		isReused := conn != nil
		if !isReused {
			if conn, err = p.dial(deadline); err != nil {
				return 0, nil, err
			}
		}
		conn.lastUsed = start
		conn.SetDeadline(deadline)
		conn.request = appendRequest(conn.request[:0], p.agent.host, path, content)
		status, body, isReusable, err := conn.roundTrip(isReused)
		if isReusable {
			p.putIdle(conn)
		} else {
			conn.discard()
		}
		if err != errStale {
			return status, body, err
		}
	}
}

func (p *pool) acquireSlot() error {
	select {
	case p.slots <- struct{}{}:
		return nil
	default:
	}
	select {
	case p.slots <- struct{}{}:
		return nil
	case <-p.ctx.Done():
		return p.ctx.Err()
	case <-time.After(requestTimeout):
		return os.ErrDeadlineExceeded
	}
}

func (p *pool) dial(deadline time.Time) (*pooledConn, error) {
	ctx, cancel := context.WithDeadline(p.ctx, deadline)
	defer cancel()
	conn, err := p.agent.streams.DialContext(ctx, "", "")
	if err != nil {
		return nil, err
	}
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		conn.Close()
		return nil, err
	}
	unwatch := context.AfterFunc(p.ctx, func() { conn.Close() })
	return &pooledConn{Conn: conn, raw: raw, reader: bufio.NewReader(conn), unwatch: unwatch}, nil
}

// takeIdle returns the most recently used connection, so that surplus connections time out. It returns nil if there is none.
func (p *pool) takeIdle() *pooledConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	conn := p.idle[len(p.idle)-1]
	p.idle = slices.Delete(p.idle, len(p.idle)-1, len(p.idle))
	return conn
}

func (p *pool) putIdle(conn *pooledConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, conn)
}

// closeExpired closes the connections that have been idle for idleTimeout.
func (p *pool) closeExpired() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 && time.Since(p.idle[0].lastUsed) >= idleTimeout {
		p.idle[0].discard()
		p.idle = slices.Delete(p.idle, 0, 1)
	}
}

func appendRequest(request []byte, host, path string, content []byte) []byte {
	for _, part := range [...]string{"POST ", path, " HTTP/1.1\r\nHost: ", host, "\r\nContent-Type: application/json\r\nContent-Length: "} {
		request = append(request, part...)
	}
	request = strconv.AppendInt(request, int64(len(content)), 10)
	return append(append(request, "\r\n\r\n"...), content...)
}

func (c *pooledConn) discard() {
	c.unwatch()
	c.Close()
}

// roundTrip sends c.request, and reads the response. The connection is reusable only after exactly one complete
// response, so that a request can never receive the decision about another request.
func (c *pooledConn) roundTrip(isReused bool) (status int, body []byte, isReusable bool, err error) {
	if isReused {
		err = c.sendUnlessStale()
	} else {
		_, err = c.Write(c.request)
	}
	if err != nil {
		return 0, nil, false, err
	}
	if _, err := c.reader.Peek(1); err != nil {
		return 0, nil, false, err
	}
	received, _ := c.reader.Peek(c.reader.Buffered())
	if body, ok := parseSuccess(received); ok {
		c.reader.Discard(len(received))
		return http.StatusOK, bytes.Clone(body), true, nil
	}
	response, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return 0, nil, false, err
	}
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponse))
	isComplete := err == nil && len(body) < maxResponse && response.StatusCode >= http.StatusOK
	return response.StatusCode, body, isComplete && !response.Close && c.reader.Buffered() == 0, err
}

// parseSuccess returns the body if data is exactly one response with status 200 that leaves the connection open. That is
// the usual case, for which http.ReadResponse would build a map of all headers.
func parseSuccess(data []byte) (body []byte, ok bool) {
	data, ok = bytes.CutPrefix(data, []byte("HTTP/1.1 200 OK\r\n"))
	for length := -1; ok; {
		var line []byte
		line, data, ok = bytes.Cut(data, []byte("\r\n"))
		switch name, value, _ := bytes.Cut(line, []byte(": ")); {
		case len(line) == 0:
			return data, ok && length == len(data)
		case bytes.EqualFold(name, []byte("Content-Length")):
			var err error
			length, err = strconv.Atoi(string(value))
			ok = ok && err == nil
		case bytes.EqualFold(name, []byte("Connection")), bytes.EqualFold(name, []byte("Transfer-Encoding")):
			ok = false
		}
	}
	return nil, false
}

// sendUnlessStale writes c.request, and waits until the connection is readable. It returns errStale if the connection
// was readable before. Go tries to read before it waits in any case, so this test adds no system call.
func (c *pooledConn) sendUnlessStale() (err error) {
	isSent := false
	waitErr := c.raw.Read(func(fd uintptr) (isDone bool) {
		if isSent {
			return true
		}
		var unexpected [1]byte
		if _, readErr := syscall.Read(int(fd), unexpected[:]); readErr != syscall.EAGAIN {
			err = errStale
			return true
		}
		isSent = true
		_, err = c.Write(c.request)
		return err != nil
	})
	if waitErr != nil {
		return waitErr
	}
	return err
}
