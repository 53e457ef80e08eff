package lapse

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"mime/multipart"
	"net"
	"net/http"
	"slices"
	"strings"
)

const tokenPrefix = "lps_"

type connKey struct{}

// ConnContext must be the ConnContext of an http.Server that uses [Agent.Middleware].
// It gives the middleware access to the client's connection.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, &clientConn{Conn: conn})
}

// An Option configures [Agent.Middleware].
type Option struct {
	public []string
}

// Public exempts requests for these paths from the check, with any method. Such a request has no session, and is also
// served while the agent is unavailable.
//
// A path must equal the path that the client has sent, without its query and before any decoding or rewriting. For
// example, "/healthz" matches neither "/healthz/" nor "/healthz/../admin". Public panics if a path does not start with
// a slash or has a query.
func Public(paths ...string) Option {
	for _, path := range paths {
		if !strings.HasPrefix(path, "/") || strings.Contains(path, "?") {
			panic(fmt.Sprintf("lapse: invalid public path %q; it must start with a slash and have no query", path))
		}
	}
	return Option{public: slices.Clone(paths)}
}

// Middleware runs each request in a session. describe returns the resource and the action that a request requires.
// Unless describe supplies them, the middleware adds the client's address, its verified certificate, and a Lapse token
// from the Authorization header. It removes such a token from the request that the handler receives.
//
// When the session is terminated, the middleware closes the client's connection and cancels the request's context. If
// no part of the response has been sent, the client first receives status 403, or 503 during an outage. Otherwise, the
// connection is reset. An HTTP/2 connection is always reset, which also fails its other requests.
//
// The session is closed when the handler has returned and, if the handler has hijacked the connection, has closed it.
// Hijacking makes the session recorded.
//
// A denied request receives status 401 or 403. The status is 503 while Lapse is unavailable.
// An upgrade to a protocol other than WebSocket is denied, because the requests inside such a tunnel would not be
// checked. An offer to upgrade to h2c is removed instead, because some clients send it with every request.
// These rules and the removal of the token also apply to [Public] routes.
func (a *Agent) Middleware(describe func(*http.Request) Request, options ...Option) func(http.Handler) http.Handler {
	var public []string
	for _, option := range options {
		public = append(public, option.public...)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conn, ok := r.Context().Value(connKey{}).(*clientConn)
			if !ok {
				a.config.ErrorLog.Print("lapse: the middleware cannot access the connection; set http.Server.ConnContext to lapse.ConnContext")
				http.Error(w, "the server is misconfigured", http.StatusInternalServerError)
				return
			}
			exchange := newExchange(conn, w, r)
			upgrade := strings.ToLower(strings.Join(r.Header.Values("Upgrade"), ","))
			// PRI is the method with which a client starts h2c without an upgrade.
			if (upgrade != "" && upgrade != "websocket" && upgrade != "h2c") || r.Method == "PRI" {
				writeDenial(w, &DeniedError{Reason: "BAD_REQUEST"})
				return
			}
			if path, _, _ := strings.Cut(r.RequestURI, "?"); slices.Contains(public, path) {
				r = copyRequest(r.Context(), r, bearerToken(r) != "", upgrade == "h2c")
				defer removeUploads(r, r.MultipartForm)
				next.ServeHTTP(w, r)
				return
			}
			request, token := describe(r), bearerToken(r)
			request.addPeer(r.RemoteAddr, r.TLS)
			if request.Subject == "" && request.Token == "" {
				request.Token = token
			}
			session, err := a.Begin(r.Context(), request)
			if err != nil {
				writeDenial(w, err)
				return
			}
			writer := &responseWriter{ResponseWriter: w, session: session, exchange: exchange}
			writer.users.Store(1)
			defer writer.release()
			if r.ProtoMajor != 1 { // These versions have no hijacking, so the handler receives the original writer.
				session.Attach(conn.Conn)
			} else if err := session.setExchange(exchange); err != nil {
				writeDenial(w, err)
				return
			} else {
				w = writer
			}
			r = copyRequest(context.WithValue(session.Context(), exchangeKey{}, exchange), r, token != "", upgrade == "h2c")
			defer removeUploads(r, r.MultipartForm)
			next.ServeHTTP(w, r)
			writer.abortIfDetached()
		})
	}
}

// removeUploads deletes the temporary files of a form that the handler has parsed. net/http does that only for the
// original request, and the handler receives a copy. inherited is the form that outer middleware has parsed, or nil.
func removeUploads(r *http.Request, inherited *multipart.Form) {
	if r.MultipartForm != nil && r.MultipartForm != inherited {
		r.MultipartForm.RemoveAll()
	}
}

// copyRequest returns the request for the handler, which has neither a Lapse token nor an offer to upgrade to h2c.
func copyRequest(ctx context.Context, r *http.Request, hasToken, offersH2C bool) *http.Request {
	r = r.WithContext(ctx)
	if hasToken || offersH2C {
		r.Header = maps.Clone(r.Header)
	}
	if hasToken {
		delete(r.Header, "Authorization")
	}
	if offersH2C {
		delete(r.Header, "Upgrade")
	}
	return r
}

// bearerToken returns the Lapse token in the Authorization header, or "".
func bearerToken(r *http.Request) string {
	words := strings.Fields(r.Header.Get("Authorization"))
	if len(words) != 2 || !strings.EqualFold(words[0], "Bearer") || !strings.HasPrefix(words[1], tokenPrefix) {
		return ""
	}
	return words[1]
}

// describeDenial returns the status and the message of the response to an error of Begin.
func describeDenial(err error) (status int, message string) {
	var denied *DeniedError
	switch {
	case !errors.As(err, &denied):
		return http.StatusServiceUnavailable, "access cannot be checked; retry later"
	case denied.Reason == "NO_SUBJECT" || denied.Reason == "UNKNOWN_TOKEN":
		return http.StatusUnauthorized, "access denied: " + denied.Reason
	}
	return http.StatusForbidden, "access denied: " + denied.Reason
}

func writeDenial(w http.ResponseWriter, err error) {
	status, message := describeDenial(err)
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="lapse"`)
	}
	http.Error(w, message, status)
}
