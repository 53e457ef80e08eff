// The server and the client of session_requests.py.
//
//	session_requests serve ADDRESS             serves / and /work through the package, and /handlers without it
//	session_requests load URL CLIENTS REQUESTS sends requests until all are done or one fails, and prints their number
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"lapse"
)

// cleanupTime is how long a handler of /work continues after its cancellation.
const cleanupTime = 100 * time.Millisecond

func serve(address string) {
	agent, err := lapse.Connect(context.Background(), lapse.Config{Program: "benchmark"})
	if err != nil {
		log.Fatal(err)
	}
	var running, lastReturnNs atomic.Int64
	protect := agent.Middleware(func(*http.Request) lapse.Request {
		return lapse.Request{Subject: "user:dev1", Resource: "web/reports", Action: "read"}
	})
	http.Handle("/", protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		running.Add(1)
		defer running.Add(-1)
		if r.URL.Path == "/work" {
			select {
			case <-time.After(time.Second):
			case <-r.Context().Done():
				time.Sleep(cleanupTime)
			}
		}
		lastReturnNs.Store(time.Now().UnixNano())
	})))
	http.HandleFunc("/handlers", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, running.Load(), lastReturnNs.Load())
	})
	log.Fatal((&http.Server{Addr: address, ConnContext: lapse.ConnContext}).ListenAndServe())
}

func succeeds(client *http.Client, url string) bool {
	response, err := client.Get(url)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK
}

func load(url string, clients, requests int64) {
	var started, succeeded atomic.Int64
	var done sync.WaitGroup
	for i := int64(0); i < clients; i++ {
		done.Add(1)
		go func() {
			defer done.Done()
			client := &http.Client{Transport: &http.Transport{}}
			for started.Add(1) <= requests && succeeds(client, url) {
				succeeded.Add(1)
			}
		}()
	}
	done.Wait()
	fmt.Println(succeeded.Load())
}

func parseNumber(text string) int64 {
	number, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return number
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "serve":
		serve(args[1])
	case len(args) == 4 && args[0] == "load":
		load(args[1], parseNumber(args[2]), parseNumber(args[3]))
	default:
		log.Fatal("run bench/session_requests.py")
	}
}
