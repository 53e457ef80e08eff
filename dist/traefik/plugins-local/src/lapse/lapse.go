// Package lapse is a Traefik plugin that supplies the client's connection and address to the Lapse agent. It also
// sends the checks of an observed site.
package lapse

import (
	"context"
	"net"
	"net/http"
	"reflect"
	"strings"
)

// Config selects the middleware.
type Config struct {
	// Observe is the agent's URL for marked checks. If it is set, the middleware only sends those checks.
	Observe string `json:"observe,omitempty"`
}

// CreateConfig returns the default configuration.
func CreateConfig() *Config { return &Config{} }

// New returns the middleware.
func New(_ context.Context, next http.Handler, config *Config, _ string) (http.Handler, error) {
	if config.Observe != "" {
		return newObserver(next, config.Observe)
	}
	return http.HandlerFunc(func(writer http.ResponseWriter, original *http.Request) {
		// Traefik routes a target such as "x:http://host/admin" as "/", but forwards "http://host/admin".
		if original.URL.Opaque != "" {
			http.Error(writer, "the request target is not a path", http.StatusBadRequest)
			return
		}
		request := original.Clone(original.Context())
		client, clientPort, _ := net.SplitHostPort(request.RemoteAddr)
		request.Header.Del("X-Client-Connection")
		if hasSocketAddresses(request) {
			host, port, _ := net.SplitHostPort(request.Context().Value(http.LocalAddrContextKey).(net.Addr).String())
			request.Header.Set("X-Client-Connection", client+" "+clientPort+" "+host+" "+port+" "+request.Proto)
		}
		// Traefik keeps the following headers only if the peer is a trusted load balancer. The balancer has appended
		// the last address, and the client can forge everything else.
		if forwarded := request.Header.Get("X-Forwarded-For"); forwarded != "" {
			client = strings.TrimSpace(forwarded[strings.LastIndex(forwarded, ",")+1:])
			request.RemoteAddr = net.JoinHostPort(client, "0")
		}
		request.Header.Del("X-Forwarded-For")
		request.Header.Set("X-Real-IP", client)
		request.Header.Set("X-Forwarded-Host", request.Host)
		next.ServeHTTP(writer, request)
	}), nil
}

// hasSocketAddresses reports whether the request's addresses are those of its TCP socket. With the PROXY protocol, the
// peer chooses them, and could name another connection. Traefik has no API for this, so the function unwraps the
// server's listener, and returns false at any wrapper from a package other than net/http and Traefik's server.
func hasSocketAddresses(request *http.Request) bool {
	server, isTCP := request.Context().Value(http.ServerContextKey).(*http.Server)
	if !isTCP {
		return false
	}
	for _, key := range reflect.ValueOf(server).Elem().FieldByName("listeners").MapKeys() {
		for field := key.Elem(); field.IsValid(); {
			listener := reflect.Indirect(field.Elem())
			if origin := listener.Type().PkgPath(); origin != "net/http" && !strings.HasSuffix(origin, "/pkg/server") {
				return false
			}
			if listener.FieldByName("TCPListener").IsValid() {
				return true
			}
			field = listener.FieldByName("Listener")
		}
	}
	return false
}
