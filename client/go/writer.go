package lapse

import (
	"bufio"
	"io"
	"io/fs"
	"net"
	"net/http"
	"sync/atomic"
)

// A responseWriter records the handler's writes, and rejects them after a termination. It also keeps the session open
// for a hijacked connection, which can outlive its handler. It implements every optional interface of net/http's writer
// for HTTP/1, because frameworks assert them.
type responseWriter struct {
	http.ResponseWriter
	session  *Session
	exchange *exchange
	users    atomic.Int32 // The handler, and the hijacked connection.
}

func (w *responseWriter) release() {
	if w.users.Add(-1) == 0 {
		w.session.Close()
	}
}

// beginWrite registers a write in progress, which the caller completes with endWrite. It returns a *TerminatedError if
// the session has been terminated. An informational status, such as 100, does not start the response.
func (w *responseWriter) beginWrite(startsResponse bool) error {
	w.session.mu.Lock()
	defer w.session.mu.Unlock()
	if w.session.err != nil {
		return w.session.err
	}
	e := w.exchange
	if startsResponse && !e.hasWritten {
		e.hasWritten = true
		e.earlierBytes, _ = countWritten(socketOf(e.conn.Conn))
	}
	e.writes++
	return nil
}

func (w *responseWriter) endWrite() {
	w.addWrites(-1)
}

func (w *responseWriter) addWrites(n int) {
	w.session.mu.Lock()
	defer w.session.mu.Unlock()
	w.exchange.writes += n
}

// abortIfDetached aborts the response if a termination has left the connection open. This has no effect if the request
// is complete. Otherwise, it prevents net/http from completing a truncated response.
func (w *responseWriter) abortIfDetached() {
	w.session.mu.Lock()
	defer w.session.mu.Unlock()
	if w.exchange.isDetached {
		panic(http.ErrAbortHandler)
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
	if err := w.beginWrite(true); err != nil {
		return nil, nil, err
	}
	conn, buffered, err := hijacker.Hijack()
	if err != nil {
		w.endWrite()
		return nil, nil, err
	}
	// A reverse proxy hijacks the client's connection after its upstream server has accepted the upgrade.
	if upstream := w.session.upstreams.lastUpgrade(); upstream != nil {
		w.session.Attach(upstream)
	}
	w.users.Add(1)
	return &Conn{Conn: conn, session: w.session, release: w.release}, buffered, nil
}

func (w *responseWriter) WriteHeader(status int) {
	if w.beginWrite(status >= http.StatusOK || status == http.StatusSwitchingProtocols) == nil {
		defer w.endWrite()
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *responseWriter) Write(data []byte) (int, error) {
	if err := w.beginWrite(true); err != nil {
		return 0, err
	}
	defer w.endWrite()
	return w.ResponseWriter.Write(data)
}

func (w *responseWriter) Flush() {
	w.FlushError()
}

func (w *responseWriter) FlushError() error {
	flusher, ok := findWriter[http.Flusher](w.ResponseWriter)
	if !ok {
		return http.ErrNotSupported
	}
	if err := w.beginWrite(true); err != nil {
		return err
	}
	defer w.endWrite()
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
	if err := w.beginWrite(true); err != nil {
		return 0, err
	}
	defer w.endWrite()
	if !isRegularFile(source) { // net/http sends a file with sendfile, unless it is wrapped.
		source = &copySource{Reader: source, writer: w}
	}
	return io.Copy(w.ResponseWriter, source)
}

// A copySource is the source of ReadFrom. The time in which it blocks does not count as a write in progress.
type copySource struct {
	io.Reader
	writer *responseWriter
}

func (s *copySource) Read(buffer []byte) (int, error) {
	s.writer.addWrites(-1)
	n, err := s.Reader.Read(buffer)
	s.writer.addWrites(1)
	if terminated := s.writer.session.Err(); terminated != nil {
		return 0, terminated
	}
	return n, err
}

func isRegularFile(source io.Reader) bool {
	switch source := source.(type) {
	case *io.LimitedReader:
		return isRegularFile(source.R)
	case fs.File:
		info, err := source.Stat()
		return err == nil && info.Mode().IsRegular()
	}
	return false
}

func (w *responseWriter) WriteString(s string) (int, error) {
	if err := w.beginWrite(true); err != nil {
		return 0, err
	}
	defer w.endWrite()
	return io.WriteString(w.ResponseWriter, s)
}

// Unwrap supports http.ResponseController.
func (w *responseWriter) Unwrap() http.ResponseWriter {
	return w.ResponseWriter
}
