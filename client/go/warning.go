package lapse

import "time"

// A Warning announces that a session will be terminated because its access expires.
type Warning struct {
	Deadline  time.Time     // The time at which access expires, by the cluster's clock.
	Remaining time.Duration // The time that was left when the agent sent the warning.
	Grant     string        // The ID of the grant that the user can extend.
}

// Deadline returns the time at which the session's grant expires, and false if the agent has reported none. It is the
// deadline at the start of the session, or else that of the latest warning.
//
// Use it only to inform the user. An extension continues the session after that time, and a revocation terminates it
// earlier. For that reason, the session's context does not have this deadline.
func (s *Session) Deadline() (deadline time.Time, ok bool) {
	s.agent.mu.Lock()
	defer s.agent.mu.Unlock()
	if s.warnedDeadlineMs != 0 {
		return time.UnixMilli(s.warnedDeadlineMs), true
	}
	if s.deadlineMs != 0 {
		return time.UnixMilli(s.deadlineMs), true
	}
	return time.Time{}, false
}

// Warnings returns a channel that receives a warning five minutes and one minute before access expires, unless an
// extension will continue the session. Each call returns the same channel.
//
// The channel keeps the latest warning until it is received, so a program need not read it. It is never closed, so
// receive from it in a select statement that also waits for the session's context.
func (s *Session) Warnings() <-chan Warning {
	s.agent.mu.Lock()
	defer s.agent.mu.Unlock()
	return s.warningChannel()
}

// warningChannel creates the channel at its first use, because few sessions need one. The caller holds Agent.mu.
func (s *Session) warningChannel() chan Warning {
	if s.warnings == nil {
		s.warnings = make(chan Warning, 1)
	}
	return s.warnings
}

// warn delivers the warning of an event without blocking. The caller holds Agent.mu.
func (s *Session) warn(e event) {
	s.warnedDeadlineMs = e.DeadlineMs
	warnings := s.warningChannel()
	select {
	case <-warnings:
	default:
	}
	warnings <- Warning{Deadline: time.UnixMilli(e.DeadlineMs), Remaining: time.Duration(e.RemainingMs) * time.Millisecond, Grant: e.Grant}
}
