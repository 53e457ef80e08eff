package lapse

// This file closes a client's HTTP/1 connection when the session of a request is terminated.
//
// A load balancer stops using a server that closes a connection without a response, and it reuses a connection for
// other users. A request therefore receives a denial if possible, and never affects the connection once it is complete.

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// denialTimeout is the maximum time for writing a denial. The write can block only if the send buffer is full although
// it has no unsent data, which requires a Unix socket or unacknowledged data.
const denialTimeout = time.Second

type exchangeKey struct{}

// A clientConn is a connection that an http.Server has accepted.
type clientConn struct {
	net.Conn
	latest atomic.Pointer[exchange] // The latest request that has reached the middleware.
}

// An exchange is one request's use of a client's connection. Session.mu protects its mutable fields.
type exchange struct {
	first    *exchange // The exchange of the outermost middleware, if a request passes several. Otherwise, this one.
	conn     *clientConn
	request  *http.Request // The request as the middleware received it.
	canFlush bool

	writes       int    // The number of the handler's writes in progress. A hijacked connection counts as one.
	hasWritten   bool   // The handler has started its response, which may still be in a buffer of net/http.
	earlierBytes uint64 // The result of countWritten before the handler started its response.
	isDetached   bool   // The session was terminated, and the connection was left open.
}

// newExchange records that the connection now serves this request, unless the request has timed out.
func newExchange(conn *clientConn, w http.ResponseWriter, r *http.Request) *exchange {
	e := &exchange{conn: conn, request: r}
	_, e.canFlush = findWriter[http.Flusher](w)
	if outer, isNested := r.Context().Value(exchangeKey{}).(*exchange); isNested && outer.conn == conn {
		e.first = outer.first
	} else {
		e.first = e
		if !e.hasTimedOut() {
			conn.latest.Store(e)
		}
	}
	return e
}

// hasTimedOut reports whether the handler may have outlived its request. That happens if outer middleware, such as
// http.TimeoutHandler, buffers the response and responds itself after a timeout.
func (e *exchange) hasTimedOut() bool {
	return !e.canFlush && e.request.Context().Err() == context.DeadlineExceeded
}

// terminate resets the connection, unless the request is complete or can receive a denial. It returns true if the caller
// must call deny. The handler cannot start a write meanwhile.
func (e *exchange) terminate() (needsDenial bool) {
	socket := socketOf(e.conn.Conn)
	unsent, _ := countUnsent(socket)
	isIdle := e.writes == 0 && unsent == 0
	if e.conn.latest.Load() != e.first || (e.hasTimedOut() && isIdle) {
		e.isDetached = true
		return false
	}
	if isIdle {
		written, isKnown := countWritten(socket)
		if !e.hasWritten || (isKnown && written == e.earlierBytes) {
			return true
		}
	}
	reset(socket)
	return false
}

// deny sends a complete response, and closes the connection. It bypasses the ResponseWriter, which the handler owns.
func (e *exchange) deny(err error) {
	status, message := describeDenial(err)
	response := fmt.Sprintf("HTTP/1.1 %d %s\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\nConnection: close\r\n\r\n",
		status, http.StatusText(status), len(message)+1)
	if e.request.Method != http.MethodHead {
		response += message + "\n"
	}
	socket := socketOf(e.conn.Conn)
	e.conn.SetWriteDeadline(time.Now().Add(denialTimeout))
	if _, err := e.conn.Write([]byte(response)); err != nil {
		reset(socket)
		return
	}
	control(socket, func(fd uintptr) { syscall.Shutdown(int(fd), syscall.SHUT_RDWR) }) // The socket may be shared.
	socket.Close()
}

// tcpInfo is the start of struct tcp_info in linux/tcp.h, as of Linux 4.19.
type tcpInfo struct {
	_                  [144]byte
	unsentBytes        uint32
	_                  [52]byte
	sentBytes          uint64 // Includes retransmittedBytes.
	retransmittedBytes uint64
}

// countWritten returns the number of bytes that have been written to a socket. That is known only for an open TCP socket.
func countWritten(socket net.Conn) (written uint64, isKnown bool) {
	var info tcpInfo
	size := uint32(unsafe.Sizeof(info))
	control(socket, func(fd uintptr) {
		_, _, errno := syscall.Syscall6(sysGetsockopt, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		isKnown = errno == 0 && size == uint32(unsafe.Sizeof(info))
	})
	return info.sentBytes - info.retransmittedBytes + uint64(info.unsentBytes), isKnown
}
