package lapse_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lapse"
)

// beginBeforeWarning returns two sessions whose warning of one minute is due shortly.
func (f *fixture) beginBeforeWarning() (sessions [2]*lapse.Session) {
	for margin := 2; ; margin *= 2 { // A busy machine needs a longer margin.
		request := f.request
		request.Resource += fmt.Sprint("/", margin)
		f.grant, _ = f.cli("dev1", "request", "--resource", request.Resource, "--action", "read",
			"--duration", fmt.Sprint(60+margin, "s"), "--reason", "test", "--output", "id")
		f.expectExit(0, "approve", f.grant)
		f.waitAllowed(request)
		for i := range sessions {
			session, err := f.agent.Begin(context.Background(), request)
			if err != nil {
				f.Fatal(err)
			}
			f.Cleanup(func() { session.Close() })
			sessions[i] = session
		}
		deadline, ok := sessions[0].Deadline()
		if !ok || time.Until(deadline) > time.Duration(61+margin)*time.Second {
			f.Fatalf("Deadline() = %v, %t for a grant of %d s", deadline, ok, 60+margin)
		}
		if time.Until(deadline) > time.Minute+500*time.Millisecond {
			return sessions
		}
	}
}

func TestOnlyExpiringSessionsAreWarned(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	bystander, err := f.agent.Begin(context.Background(), f.request)
	if err != nil {
		t.Fatal(err)
	}
	defer bystander.Close()
	sessions := f.beginBeforeWarning()
	deadline, _ := sessions[0].Deadline()
	for _, session := range sessions { // The second session has no channel yet when its warning arrives.
		warning := <-session.Warnings()
		if !warning.Deadline.Equal(deadline) || warning.Grant != f.grant || warning.Remaining <= time.Second || warning.Remaining > time.Minute {
			t.Errorf("got %+v, want the deadline %v and the grant %s", warning, deadline, f.grant)
		}
		if err := session.Context().Err(); err != nil {
			t.Errorf("the warning has canceled the session: %v", err)
		}
		if _, ok := session.Context().Deadline(); ok {
			t.Error("the context has a deadline, which an extension could not move")
		}
		context.AfterFunc(session.Context(), func() { session.Close() })
	}
	f.expectExit(0, "revoke", f.grant, "--reason", "laptop lost")
	if sessions[0].Err() == nil {
		t.Error("a session is open after a successful revocation")
	}
	if len(bystander.Warnings()) > 0 || bystander.Err() != nil {
		t.Error("a session of another grant was warned or terminated")
	}
}
