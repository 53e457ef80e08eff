package lapse_test

// tests/e2e/agent/test_go_workers.py tests workers that are separate processes.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"
	"strings"
	"testing"

	"lapse"
)

// isNameLocked looks for the socket that docs/reference/agent-protocol.md specifies.
func isNameLocked(t *testing.T, name string) bool {
	sockets, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		t.Fatal(err)
	}
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte(os.Getenv("LAPSE_AGENT")+"\n"+name)))
	return strings.Contains(string(sockets), " @lapse-session/"+hash[:32]+"\n")
}

// A logChannel receives each line of a log, unless it is full.
type logChannel chan string

func (c logChannel) Write(line []byte) (int, error) {
	select {
	case c <- string(line):
	default:
	}
	return len(line), nil
}

func TestWorkerWaitsIfNameIsTooLongForSuffix(t *testing.T) {
	t.Parallel()
	f := newNamedFixture(t, strings.Repeat("g", 56))
	lines := make(logChannel, 1)
	second, err := lapse.Start(lapse.Config{Program: f.program, ErrorLog: log.New(lines, "", 0)})
	if err != nil {
		t.Fatal(err)
	}
	if line := <-lines; !strings.Contains(line, "shorten Config.Program") {
		t.Errorf("got the log line %q", line)
	}
	f.agent.Shutdown(context.Background())
	f.agent = second
	f.waitAllowed(f.request)
}
