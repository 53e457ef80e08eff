package lapse

import (
	"testing"
	"time"
)

func TestUnreadWarningIsReplacedAndMovesDeadline(t *testing.T) {
	s := &Session{agent: &Agent{}}
	if deadline, ok := s.Deadline(); ok {
		t.Errorf("got the deadline %v, although the agent has reported none", deadline)
	}
	s.warn(event{DeadlineMs: 2000, RemainingMs: 300_000, Grant: "first"})
	s.warn(event{DeadlineMs: 3000, RemainingMs: 60_000, Grant: "extension"})
	s.deadlineMs = 1000 // The response to the check can arrive after a warning.
	want := Warning{Deadline: time.UnixMilli(3000), Remaining: time.Minute, Grant: "extension"}
	if got := <-s.Warnings(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if deadline, _ := s.Deadline(); deadline != want.Deadline {
		t.Errorf("got the deadline %v, want %v", deadline, want.Deadline)
	}
}
