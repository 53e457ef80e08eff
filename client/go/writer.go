package lapse

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync/atomic"
)

// A responseWriter keeps the session open for a hijacked connection, which can outlive its handler. It implements every
// optional interface of net/http's writer for HTTP/1, because frameworks assert them.
type responseWriter struct {
	http.ResponseWriter
	session *Session
	users   atomic.Int32 // The handler, and the hijacked connection.
}

func (w *responseWriter) release() {
	if w.users.Add(-1) == 0 {
		w.session.Close()
	}
}

// findWriter returns the outermost writer that implements T. It follows Unwrap, as http.ResponseController does.
func findWriter[T any](w http.ResponseWriter) (T, bool) {
	found, ok := w.(T)
	if wrapper, isWrapper := w.(interface{ Unwrap() http.ResponseWriter }); !ok && isWrapper {
		return findWriter[T](wrapper.Unwrap())
	}
	return found, ok
}

func (w *responseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	hijacker, ok := findWriter[http.Hijacker](w.ResponseWriter)
	if !ok {
		return nil, nil, http.ErrNotSupported
	}
	if err := w.session.Record(); err != nil {
		return nil, nil, err
	}
	conn, buffered, err := hijacker.Hijack()
	if err != nil {
		return nil, nil, err
	}
	// A reverse proxy hijacks the client's connection after its upstream server has accepted the upgrade.
	if upstream := w.session.upstreams.lastUpgrade(); upstream != nil {
		w.session.Attach(upstream)
	}
	w.users.Add(1)
	return &Conn{Conn: conn, session: w.session, release: w.release}, buffered, nil
}

func (w *responseWriter) Flush() {
	w.FlushError()
}

func (w *responseWriter) FlushError() error {
	flusher, ok := findWriter[http.Flusher](w.ResponseWriter)
	if !ok {
		return http.ErrNotSupported
	}
	if reporter, ok := flusher.(interface{ FlushError() error }); ok {
		return reporter.FlushError()
	}
	flusher.Flush()
	return nil
}

// CloseNotify returns a channel that receives a value when the client has disconnected or the session is over.
func (w *responseWriter) CloseNotify() <-chan bool {
	closed := make(chan bool, 1)
	go func() {
		<-w.session.Context().Done()
		closed <- true
	}()
	return closed
}

func (w *responseWriter) ReadFrom(source io.Reader) (int64, error) {
	return io.Copy(w.ResponseWriter, source)
}

func (w *responseWriter) WriteString(s string) (int, error) {
	return io.WriteString(w.ResponseWriter, s)
}

// Unwrap supports http.ResponseController.
func (w *responseWriter) Unwrap() http.ResponseWriter {
	return w.ResponseWriter
}
