// Httpproxy is a reverse proxy for clients that present the token of a grant to read web/reports.
//
//	httpproxy LISTEN-ADDRESS TARGET-ADDRESS
package main

import (
	"context"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"syscall"
	"time"

	"lapse"
)

const gracePeriod = 2 * time.Second // At shutdown, the requests in progress have this time to complete.

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: httpproxy LISTEN-ADDRESS TARGET-ADDRESS")
	}
	handler := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: os.Args[2]})

	agent, err := lapse.Connect(context.Background(), lapse.Config{Program: "http_proxy"})
	if err != nil {
		log.Fatal(err)
	}
	protect := agent.Middleware(func(*http.Request) lapse.Request {
		return lapse.Request{Resource: "web/reports", Action: "read"}
	})
	server := &http.Server{Addr: os.Args[1], Handler: protect(handler), ConnContext: lapse.ConnContext}

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	<-signals
	grace, cancel := context.WithTimeout(context.Background(), gracePeriod)
	defer cancel()
	server.Shutdown(grace)
	agent.Shutdown(context.Background()) // Terminates the remaining sessions, and confirms them.
}
