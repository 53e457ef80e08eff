package lapse

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
)

// A Conn is a connection that is reset when its session is terminated.
type Conn struct {
	net.Conn
	session *Session
	release func()
	once    sync.Once
}

// Wrap checks a client's connection and starts a recorded session for it. It completes the handshake of a *tls.Conn, and
// takes the client's address and verified certificate from conn unless the request has them. On failure, it closes conn.
//
// Close the returned connection only after all work for the client has stopped, because that closes the session.
func (a *Agent) Wrap(ctx context.Context, conn net.Conn, request Request) (*Conn, error) {
	var state tls.ConnectionState
	if secure, ok := conn.(*tls.Conn); ok {
		handshake, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		if err := secure.HandshakeContext(handshake); err != nil {
			conn.Close()
			return nil, err
		}
		state = secure.ConnectionState()
	}
	request.addPeer(conn.RemoteAddr().String(), &state)
	session, err := a.Begin(ctx, request)
	if err != nil {
		conn.Close()
		return nil, err
	}
	session.Attach(conn)
	wrapped := &Conn{Conn: conn, session: session, release: func() { session.Close() }}
	if err := session.Record(); err != nil {
		wrapped.Close()
		return nil, err
	}
	return wrapped, nil
}

// addPeer fills in the address and the certificate if they are missing. state may be nil.
func (r *Request) addPeer(hostPort string, state *tls.ConnectionState) {
	if host, _, err := net.SplitHostPort(hostPort); err == nil && r.Address == "" {
		r.Address = host
	}
	// PeerCertificates would also contain a certificate that no trusted CA has signed.
	if r.Certificate == nil && state != nil && len(state.VerifiedChains) > 0 {
		r.Certificate = state.VerifiedChains[0][0]
	}
}

// Session returns the connection's session.
func (c *Conn) Session() *Session {
	return c.session
}

// NetConn returns the wrapped connection.
func (c *Conn) NetConn() net.Conn {
	return c.Conn
}

// Close closes the connection and then its session.
func (c *Conn) Close() error {
	err := net.ErrClosed
	c.once.Do(func() {
		err = c.Conn.Close()
		c.release()
	})
	return err
}
