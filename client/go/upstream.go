package lapse

import (
	"context"
	"net"
	"net/http/httptrace"
	"strings"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

const (
	ioctlUnsentBytes  = 0x894b // SIOCOUTQNSD in linux/sockios.h.
	drainPollInterval = 10 * time.Millisecond
)

// upstreams tracks the connections of a session's outgoing HTTP requests, such as those of httputil.ReverseProxy.
//
// A termination must not close these connections, because a pool or HTTP/2 shares them with other clients' requests.
// Instead, the transport closes the connection of a canceled request, and SO_LINGER turns that into a reset. The
// session is confirmed only when each connection is closed or has an empty send buffer.
type upstreams struct {
	mu      sync.Mutex
	sockets map[net.Conn]struct{}
	latest  net.Conn // The connection of the latest request.
	upgrade net.Conn // The connection of the latest request, if that request has an Upgrade header.
}

// observe returns a context whose HTTP requests are tracked.
func (u *upstreams) observe(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: u.add, WroteHeaderField: u.detectUpgrade})
}

func (u *upstreams) add(info httptrace.GotConnInfo) {
	socket := socketOf(info.Conn)
	resetOnClose(socket)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.latest, u.upgrade = socket, nil
	for earlier := range u.sockets {
		if _, isOpen := countUnsent(earlier); !isOpen {
			delete(u.sockets, earlier)
		}
	}
	if _, isOpen := countUnsent(socket); isOpen {
		if u.sockets == nil {
			u.sockets = map[net.Conn]struct{}{}
		}
		u.sockets[socket] = struct{}{}
	}
}

func (u *upstreams) detectUpgrade(header string, _ []string) {
	if strings.EqualFold(header, "Upgrade") {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.upgrade = u.latest
	}
}

// lastUpgrade returns the connection of the latest request if that request was an upgrade, and otherwise nil.
func (u *upstreams) lastUpgrade() net.Conn {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.upgrade
}

// isDrained reports whether the kernel has sent or discarded all data of the session. Call it after the last request.
func (u *upstreams) isDrained() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for socket := range u.sockets {
		if unsent, _ := countUnsent(socket); unsent == 0 {
			delete(u.sockets, socket)
		}
	}
	return len(u.sockets) == 0
}

func (u *upstreams) waitDrained() {
	for !u.isDrained() {
		time.Sleep(drainPollInterval)
	}
}

// countUnsent returns the number of unsent bytes in a socket's send buffer, and whether the socket is open. A
// connection without a file descriptor counts as closed, and a Unix socket as empty.
func countUnsent(socket net.Conn) (unsent int32, isOpen bool) {
	isOpen = control(socket, func(fd uintptr) {
		syscall.Syscall(syscall.SYS_IOCTL, fd, ioctlUnsentBytes, uintptr(unsafe.Pointer(&unsent)))
	})
	return unsent, isOpen
}

// control calls f with a socket's file descriptor. It returns false if the socket is closed or has no descriptor.
func control(socket net.Conn, f func(fd uintptr)) bool {
	file, ok := socket.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := file.SyscallConn()
	return err == nil && raw.Control(f) == nil
}
