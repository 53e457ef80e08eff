package lapse

// This file lets several processes share one Config.Program.
//
// A new run under a name confirms that the connections of the previous run are closed. A process therefore uses a name
// only while it holds that name's lock, which the kernel releases when the process exits. The processes of a program
// are named NAME, NAME.lapse-worker-2 and so on. docs/reference/agent-protocol.md specifies the lock.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"syscall"
	"time"
)

const (
	maxProgramName     = 64
	workerPollInterval = time.Second     // Between two attempts to lock the name of another worker.
	confirmExitTimeout = 5 * time.Second // The agent detects the closed stream of an exited worker within about a second.
)

// A nameLock is the descriptor of a bound abstract Unix socket.
type nameLock int

// lockName returns syscall.EADDRINUSE if the name is locked, also by this process.
func (a *Agent) lockName(name string) (nameLock, error) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	hash := sha256.Sum256([]byte(a.config.Address + "\n" + name))
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: fmt.Sprintf("@lapse-session/%x", hash[:16])}); err != nil {
		syscall.Close(fd)
		return 0, err
	}
	return nameLock(fd), nil
}

func (l nameLock) release() {
	syscall.Close(int(l))
}

// reserveName sets a.name to the program's first free name, and locks it. It has no effect if a.name is set.
func (a *Agent) reserveName() error {
	for name, next := a.config.Program, 2; a.name == ""; next++ {
		lock, err := a.lockName(name)
		if err == nil {
			a.name, a.lock = name, lock
			break
		}
		if err != syscall.EADDRINUSE {
			return fmt.Errorf("cannot lock the program name %q: %w", name, err)
		}
		if name = fmt.Sprintf("%s.lapse-worker-%d", a.config.Program, next); len(name) > maxProgramName {
			return fmt.Errorf("another process has the program name, and the alternative %q exceeds %d characters; "+
				"shorten Config.Program to run several processes", name, maxProgramName)
		}
	}
	return nil
}

// watchWorkers confirms the exit of each named worker in the background, for as long as the run lasts. A worker that is
// still running is checked again, because a process that replaces it may have started under another name.
func (a *Agent) watchWorkers(r *run, names []string) {
	for _, name := range names {
		if _, isWatched := r.watched.LoadOrStore(name, true); isWatched {
			continue
		}
		a.watchers.Go(func() {
			defer r.watched.Delete(name)
			for ; r.lost.Err() == nil; sleep(r.lost, workerPollInterval) {
				if lock, err := a.lockName(name); err == nil {
					defer lock.release()
					a.confirmExit(r, name)
					return
				}
			}
		})
	}
}

// confirmExit starts and closes a run under a name whose lock the caller holds.
func (a *Agent) confirmExit(r *run, name string) {
	ctx, cancel := context.WithTimeout(r.lost, confirmExitTimeout)
	defer cancel()
	stream := a.newStream(ctx, cancel, name, false)
	defer stream.close()
	var cause error
	for ; ctx.Err() == nil; sleep(ctx, retryInterval) {
		err := stream.open("")
		if err == nil {
			return
		}
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
	}
	if r.lost.Err() == nil {
		a.logf("lapse: cannot confirm that the worker %q has exited: %v", name, cause)
	}
}
