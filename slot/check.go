package slot

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/incident"
)

// Check returns a *RefusedError or *LostError if the slot cannot be used, or created, on this
// server. A missing slot is no error: the caller decides whether to create one.
func (s *Server) Check(c Config) error {
	if all := s.Problems(c); len(all) > 0 {
		return all[0]
	}
	return nil
}

// Values of RefusedError.Check for problems of the server.
const (
	CheckServer      = "server"
	CheckWALLevel    = "wal_level"
	CheckSynchronous = "synchronous_standby_names"
)

// Problems returns every error that Check could return, in the same order. If c itself is invalid, that is the only error.
func (s *Server) Problems(c Config) (all []error) {
	if err := c.validate(); err != nil {
		return []error{err}
	}
	if s.Standby {
		all = append(all, &RefusedError{Check: CheckServer, Seen: "it is a standby", Fix: "list the primary in postgres.url; decoding from a standby is not supported"})
	}
	if !s.decodes() {
		all = append(all, &RefusedError{
			Check: CheckWALLevel, Seen: "it is " + s.WALLevel + ", and the slot needs logical",
			Fix: fixWALLevel,
		})
	}
	if MatchesSynchronous(s.SynchronousNames, AppName(c.Slot)) {
		all = append(all, &RefusedError{
			Check: CheckSynchronous,
			Seen:  fmt.Sprintf("it is %q, which matches the bridge's application_name %s: commits would wait for NATS", s.SynchronousNames, AppName(c.Slot)),
			Fix:   "ALTER SYSTEM SET synchronous_standby_names = '<the names of the real standbys>'; SELECT pg_reload_conf(). Under Patroni, bring a synchronous replica back instead",
		})
	}
	if s.Slot != nil {
		if err := s.Slot.check(c, s.Database); err != nil {
			all = append(all, err)
		}
	}
	return all
}

// decodes reports whether wal_level allows a logical slot. From PostgreSQL 19 on, the server raises
// replica to logical while one exists.
func (s *Server) decodes() bool {
	raisedOnDemand := s.WALLevel == "replica" && s.Version >= 190000
	return s.WALLevel == "logical" || raisedOnDemand
}

// check returns a *RefusedError for a slot that the bridge cannot have created, and a *LostError for a lost one. The loss comes last, so
// that another program's slot is never reported as ours to recover. A slot that is in use is no error.
func (s *State) check(c Config, database string) error {
	refuse := func(seen, fix string) error {
		return &RefusedError{Check: "slot " + c.Slot, Seen: seen, Fix: fix}
	}
	switch {
	case s.Type != "logical":
		return refuse("it is a physical slot", "set slot.name to another name")
	case s.Plugin != Plugin:
		return refuse(fmt.Sprintf("its output plug-in is %s, not %s", s.Plugin, Plugin),
			"set slot.name to another name")
	case s.Database != database:
		return &RefusedError{
			Check: "slot " + c.Slot, Seen: fmt.Sprintf("it belongs to database %s, not %s", s.Database, database), OtherDatabase: true,
			Fix: "if this database has taken the name of that one, run " + incident.Command + ". If the slot is another source's, set slot.name to another name. " +
				"If postgres.url names the wrong database, correct it",
		}
	case s.Temporary:
		return refuse("it is temporary", "set slot.name to another name")
	case s.TwoPhase:
		return refuse("it was created with two_phase: prepared transactions would arrive before they commit",
			"set slot.name to another name: tidegate creates no such slot, so another program may need this one")
	case s.Lost():
		return &LostError{Slot: c.Slot, Confirmed: s.Confirmed, Reason: s.reason()}
	}
	return nil
}

func (s *State) reason() string {
	if s.Invalidation != "" {
		return s.Invalidation
	}
	return "wal_status " + s.WALStatus
}

// MatchesSynchronous reports whether a walsender named app would count as a synchronous standby under the setting
// synchronous_standby_names: FIRST, ANY and plain lists, quoted names, "*", in any case.
func MatchesSynchronous(setting, app string) bool {
	return slices.ContainsFunc(standbyNames(setting), func(name string) bool { return name == "*" || strings.EqualFold(name, app) })
}

// standbyNames returns the names in the list: those in parentheses, if there are any.
func standbyNames(setting string) []string {
	var (
		names []string
		name  strings.Builder
		quote bool
	)
	flush := func() {
		if name.Len() > 0 {
			names = append(names, name.String())
			name.Reset()
		}
	}
	for _, r := range setting {
		switch {
		case r == '"':
			quote = !quote
		case quote:
			name.WriteRune(r)
		case r == '(':
			name.Reset()
			names = nil
		case strings.ContainsRune(",) \t\n\r", r):
			flush()
		default:
			name.WriteRune(r)
		}
	}
	flush()
	return names
}
