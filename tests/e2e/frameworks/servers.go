// Servers serves the application of test_frameworks.py with each Go framework.
//
//	servers PROGRAM FRAMEWORK=PORT...
//
// Without a module, Go would select the behaviour of Go 1.20.
//
//go:debug default=go1.27
package main

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi"
	"github.com/go-chi/chi/middleware"
	"github.com/gorilla/websocket"

	"lapse"
)

const interval = 100 * time.Millisecond

// A framework is the name of one server.
type framework string

// run runs an operation, and delivers data to the client with send.
func (f framework) run(ctx context.Context, operation string, send func(string)) {
	if operation == "wait" {
		file, _ := os.CreateTemp(".", "*.waiting")
		file.Close()
		<-ctx.Done()
		return
	}
	send("started")
	if operation == "ignore" {
		f.ignoreCancellation()
	}
	for operation == "stream" && ctx.Err() == nil {
		time.Sleep(interval)
		send("tick")
	}
}

func (f framework) ignoreCancellation() {
	for _, err := os.Stat("release"); err != nil; _, err = os.Stat("release") {
		time.Sleep(interval)
	}
	os.WriteFile(string(f)+".ignore.finished", nil, 0o600)
}

func (f framework) serveHTTP(w http.ResponseWriter, r *http.Request) {
	f.run(r.Context(), path.Base(r.URL.Path), func(data string) {
		io.WriteString(w, data)
		w.(http.Flusher).Flush()
	})
}

func (f framework) serveGin(c *gin.Context) {
	f.run(c.Request.Context(), c.Param("operation"), func(data string) {
		c.Stream(func(io.Writer) bool { // Stream requires an http.CloseNotifier.
			c.SSEvent("data", data)
			return false
		})
	})
}

// serveWebSocket returns while the connection is open, as the examples of gorilla/websocket do.
func (f framework) serveWebSocket(w http.ResponseWriter, r *http.Request) {
	conn, err := new(websocket.Upgrader).Upgrade(w, r, nil)
	if err != nil {
		return
	}
	go func() {
		defer conn.Close()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for _, operation, err := conn.ReadMessage(); err == nil; _, operation, err = conn.ReadMessage() {
			f.run(ctx, string(operation), func(data string) {
				if conn.WriteMessage(websocket.TextMessage, []byte(data)) != nil {
					cancel()
				}
			})
		}
	}()
}

// newProxy returns a reverse proxy in front of a handler. The work of the upstream server is outside the session, so
// the proxy itself ignores cancellation if the URL requests that.
func (f framework) newProxy(upstream http.HandlerFunc) http.Handler {
	target, _ := url.Parse(httptest.NewServer(upstream).URL)
	proxy := httputil.NewSingleHostReverseProxy(target)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "ignore" {
			defer f.ignoreCancellation()
		}
		proxy.ServeHTTP(w, r)
	})
}

func (f framework) newHandler(protect func(http.Handler) http.Handler) http.Handler {
	switch f {
	case "gin":
		gin.SetMode(gin.ReleaseMode)
		engine := gin.New()
		engine.GET("/run/:operation", f.serveGin)
		return protect(engine)
	case "chi":
		router := chi.NewRouter()
		router.Use(middleware.Compress(1), protect, middleware.Logger)
		router.Get("/run/{operation}", f.serveHTTP)
		return router
	case "gorilla":
		return protect(http.HandlerFunc(f.serveWebSocket))
	case "reverse-proxy":
		return protect(f.newProxy(framework("upstream").serveHTTP))
	case "reverse-proxy-websocket":
		return protect(f.newProxy(framework("upstream").serveWebSocket))
	}
	return protect(http.HandlerFunc(f.serveHTTP))
}

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	agent, err := lapse.Connect(context.Background(), lapse.Config{Program: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	for _, argument := range os.Args[2:] {
		name, port, _ := strings.Cut(argument, "=")
		protect := agent.Middleware(func(r *http.Request) lapse.Request {
			return lapse.Request{Subject: r.Header.Get("X-User"), Resource: "web/" + name, Action: "read"}
		})
		handler := framework(name).newHandler(protect)
		server := &http.Server{Addr: "127.0.0.1:" + port, Handler: handler, ConnContext: lapse.ConnContext}
		go func() { log.Fatal(server.ListenAndServe()) }()
	}
	<-signals
	agent.Shutdown(context.Background())
}
