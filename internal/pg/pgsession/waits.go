package pgsession

import "time"

// Waits says how long a command waits for its servers. The command chooses it once, and it reaches each connection in the configuration.
// It limits waits without progress, and not the duration of the work. The zero value waits without end.
type Waits struct {
	// Lock limits each wait for a lock in PostgreSQL. Only a command that changes nothing has Lock and Answer.
	Lock time.Duration
	// Answer limits the time for which PostgreSQL or NATS may be silent, after it has answered before.
	Answer time.Duration
	// Silence, unless nil, ends a statement whose answer was lost.
	Silence *Silence
	// Crowding, unless nil, lets logins wait for a free connection. UntilCrowded sets it.
	Crowding *Crowding

	// answers is nil before Listening.
	answers *answers
}

// Brief returns the waits of a command that shows what it can, and names what it could not read.
func Brief() Waits { return Waits{Lock: 2 * time.Second, Answer: 10 * time.Second} }

// Long returns the waits of a command that changes nothing, and has to begin again if a wait ends it.
func Long() Waits { return Waits{Lock: 10 * time.Second, Answer: 20 * time.Second} }

// Watched returns the waits of work that can hold the start lock or the slot. It waits as long as PostgreSQL works, but not for an answer
// that was lost: that would keep every bridge out.
func Watched() Waits {
	return Waits{Silence: &Silence{After: 10 * time.Second, ProbeTimeout: 10 * time.Second}}
}

// Unlimited returns the waits of a command that a slow server must not end.
func Unlimited() Waits { return Waits{} }

// Limited reports whether w has Lock and Answer.
func (w Waits) Limited() bool { return w.Answer > 0 }

// Or returns w, with the Lock and Answer of other if it has none.
func (w Waits) Or(other Waits) Waits {
	if !w.Limited() {
		w.Lock, w.Answer = other.Lock, other.Answer
	}
	return w
}
