// Checker calls a Lapse cluster and its agents concurrently until its standard input closes. It then checks the
// histories with Porcupine, and prints the numbers of verdicts and of operations as JSON. Read model.go first.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const concurrentHistories = 4

var (
	endpoints = flag.String("nodes", "", "the nodes' endpoints, separated by commas")
	sockets   = flag.String("agents", "", "the agents' Unix sockets, separated by commas")
	pki       = flag.String("pki", "", "the directory with the users' certificates")
	failures  = flag.String("failures", ".", "the directory for the visualizations of failed histories")
	defect    = flag.String("defect", "", "a planted defect: stale-reads, no-barrier, blind-unlocks or new-ids")
)

func exitOnError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	exitOnError(err)
	return value
}

func pick[T any](values ...T) T { return values[rand.Intn(len(values))] }
func oneIn(n int) bool          { return rand.Intn(n) == 0 }
func randomDuration(limit time.Duration) time.Duration {
	return time.Duration(rand.Int63n(int64(limit)))
}

func runConcurrently(n int, run func()) {
	var group sync.WaitGroup
	for range n {
		group.Go(run)
	}
	group.Wait()
}

// runWorkloads starts new histories until standard input closes.
func runWorkloads(c cluster, agents []*agent) (workloads []*workload) {
	var isStopping atomic.Bool
	var mutex sync.Mutex
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		isStopping.Store(true)
	}()
	runConcurrently(concurrentHistories, func() {
		for !isStopping.Load() {
			w := &workload{cluster: c, agents: agents, agentsConsumeUses: oneIn(5)}
			w.name = fmt.Sprintf("history-%016x", rand.Uint64())
			runConcurrently(clientsPerHistory, w.runClient)
			mutex.Lock()
			workloads = append(workloads, w)
			mutex.Unlock()
		}
	})
	return workloads
}

func main() {
	flag.Parse()
	rand.Seed(time.Now().UnixNano())
	var agents []*agent
	for socket := range strings.SplitSeq(*sockets, ",") {
		agents = append(agents, connectAgent(socket))
	}
	workloads := runWorkloads(connect(strings.Split(*endpoints, ","), *pki), agents)
	for _, w := range workloads {
		w.finish()
	}
	for _, w := range workloads {
		w.sessions.Wait()
	}
	verdicts, operations := map[string]int{}, map[string]int{}
	for _, w := range workloads {
		for _, op := range w.operations {
			operations[fmt.Sprint(op.Input.(input).op, " ", op.Output.(output).code)]++
		}
		if verdicts[w.check(*failures)]++; verdicts["illegal"] > 0 {
			break
		}
	}
	exitOnError(json.NewEncoder(os.Stdout).Encode(map[string]any{"verdicts": verdicts, "operations": operations}))
}
