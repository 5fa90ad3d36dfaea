// Package doctor checks PostgreSQL and NATS before anything is published. Each finding is a problem, with the reason
// why it matters and a fix. Nothing is changed. For decisions that run makes when it starts, the doctor calls run's own
// code. Its other checks find problems that would show later, only in the application, or never.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
)

// Level is the severity of a finding.
type Level string

// The levels.
const (
	OK      Level = "ok"
	Warn    Level = "warn"    // works, but something is at risk
	Fail    Level = "fail"    // the bridge would not start, would stop, or would do harm
	Unknown Level = "unknown" // could not be determined
)

// Kind is how a step is carried out.
type Kind string

// The kinds.
const (
	SQL      Kind = "sql"         // run in the source database, as its owner or a superuser
	Restart  Kind = "restart"     // restart PostgreSQL
	HBA      Kind = "pg_hba.conf" // a line to insert before all others
	Config   Kind = "config"      // a key of tidegate's configuration, as path: value
	NATS     Kind = "nats"        // a command of the nats CLI, or of nsc
	NATSConf Kind = "nats.conf"   // for nats-server's configuration: at the top, but permissions in the user's own block
	Command  Kind = "command"     // a tidegate command
	Do       Kind = "do"          // manual work
)

// Step is one part of a fix. Except for kind do, its text can be used verbatim.
type Step struct {
	Kind Kind   `json:"kind"`
	Text string `json:"text"`

	aside    bool   // an alternative or a remark, which the best fix does not need
	sentence string // with sql: the part of Text before it
	sql      string // the SQL at the end of a step of kind do
}

// Finding is one line of the result.
type Finding struct {
	Check  string `json:"check"`
	Object string `json:"object,omitempty"` // the table or stream, for checks that cover several
	Level  Level  `json:"level"`
	Seen   string `json:"seen"`
	Why    string `json:"why,omitempty"`
	Fix    []Step `json:"fix,omitempty"`
	// Caution says what the SQL of Fix can do to the application.
	Caution string `json:"caution,omitempty"`
	// TimedOut is set if the level is unknown because a server did not answer in time.
	TimedOut bool `json:"timed_out,omitempty"`

	bestCaution string // Caution without that of the asides

	notable    bool // it is printed although it is ok
	skipped    bool // the check was not made, because another has to pass first
	locked     bool // it has timed out behind a lock
	bridgeRuns bool // a bridge holds the slot
}

// check is one check of the doctor, with its documentation.
type check struct {
	name string
	// checks is for the documentation. why is used for findings that have none of their own.
	checks, why string
	needs       []need
	run         func(context.Context, *Facts) []Finding
}

// need is a precondition of a check.
type need struct {
	what string // "": if it is not met, the check does not concern the configuration, and there is no finding
	met  func(*Facts) bool
}

// Options are settings of the doctor that the configuration does not have. The zero value is valid.
type Options struct {
	Provider string // one of Providers; "": detected
	// Monitor is the URL of nats-server's monitoring port, which shows settings that clients cannot read.
	Monitor string
	// LongTransaction is the age from which an open transaction causes a warning; 0 means 5 minutes.
	LongTransaction time.Duration
	// MaxSubjects is the number of subjects above which a warning is given; 0 means one million.
	MaxSubjects float64
}

func (o Options) longTransaction() time.Duration {
	return cmp.Or(o.LongTransaction, 5*time.Minute)
}

func (o Options) maxSubjects() float64 {
	return cmp.Or(o.MaxSubjects, 1e6)
}

// Run runs all checks, even after some have failed. If neither server answers, it returns after about half a minute.
// It limits each wait, by cfg.Waits or else by pgsession.Brief, and not the total. Its error is that of an invalid configuration.
func Run(ctx context.Context, cfg *config.Config, o Options) ([]Finding, error) {
	f, err := readFacts(ctx, cfg, o)
	if err != nil {
		return nil, err
	}
	defer f.close()

	var all []Finding
	wasConnected := f.reconnect()
	for _, c := range checks() {
		all = append(all, c.runIfReady(f)...)
		if wasConnected && !f.reconnect() {
			wasConnected = false
			lost := f.lostConnection()
			connectionCheck().complete(f, &lost)
			all = append(all, lost)
		}
	}
	return all, nil
}

// runIfReady runs the check. The first need that is not met ends it: with a finding that names the need, or with none if its
// what is "".
func (c check) runIfReady(f *Facts) []Finding {
	for _, n := range c.needs {
		if n.met(f) {
			continue
		}
		if n.what == "" {
			return nil
		}
		finding := notChecked(n.what)
		finding.Check = c.name
		return one(finding)
	}

	ctx, cancel := f.whileAnswered()
	defer cancel()
	all := c.run(ctx, f)
	all = append(all, passedOver(ctx, all)...)

	for i := range all {
		c.complete(f, &all[i])
	}
	return all
}

// complete fills in what no check writes itself, and escapes the SQL of the fix.
func (c check) complete(f *Facts, finding *Finding) {
	finding.Check = c.name
	if finding.Why == "" && finding.Level != OK {
		finding.Why = c.why
	}

	finding.Caution = cautionOf(finding.Fix)
	finding.bestCaution = cautionOf(finding.bestFix())
	for i := range finding.Fix {
		escapeStep(f.sql, &finding.Fix[i])
	}
}

// bestFix returns the steps of the fix without its asides.
func (f Finding) bestFix() []Step {
	return slices.DeleteFunc(slices.Clone(f.Fix), func(s Step) bool { return s.aside })
}

// cautionOf returns what the SQL in steps can do to the application. They must not be escaped yet.
func cautionOf(steps []Step) string {
	var text strings.Builder
	for _, s := range steps {
		text.WriteString(s.Text + ";\n")
	}
	return sqlcaution.Of(text.String())
}

// Failed counts the findings of level fail.
func Failed(all []Finding) (n int) {
	for _, f := range all {
		if f.Level == Fail {
			n++
		}
	}
	return n
}

func found(level Level, seen string, fix ...Step) Finding {
	return Finding{Level: level, Seen: seen, Fix: fix}
}

func ok(format string, args ...any) Finding { return found(OK, fmt.Sprintf(format, args...)) }

// notChecked returns the finding of a check that cannot be made yet.
func notChecked(why string) Finding {
	return Finding{Level: Unknown, Seen: "not checked: " + why, skipped: true}
}

// couldNotCheck returns a finding of level unknown. err may be nil. The steps in right are its fix, usually a grant. If err is a timeout, they
// are dropped, and the finding is TimedOut, which changes the exit code.
func couldNotCheck(what string, err error, right ...Step) Finding {
	if err != nil {
		what += " (" + oneLine(err) + ")"
	}
	if pgsession.IsLockTimeout(err) {
		return lockedOut(what)
	}
	if isTimeout(err) {
		return timedOut(what)
	}
	return found(Unknown, "could not check "+what, right...)
}

func one(f Finding) []Finding { return []Finding{f} }

func (f Finding) of(object string) Finding {
	f.Object = object
	return f
}

// step returns a step. Without args, format is taken literally.
func step(kind Kind, format string, args ...any) Step {
	s := Step{Kind: kind, Text: format}
	if len(args) > 0 {
		s.Text = fmt.Sprintf(format, args...)
	}
	onStep(s)
	return s
}

// aside returns an alternative to the steps before it, or a remark on them. Only JSON and the list of everything have it.
func aside(format string, args ...any) Step {
	s := step(Do, format, args...)
	s.aside = true
	return s
}

// withSQL ends a step of kind do with SQL that needs a decision first, or that belongs in the application. sql may be "".
func (s Step) withSQL(sql string) Step {
	if sql != "" {
		s.sentence = s.Text + ":"
		s.sql = sql
		s.Text = s.sentence + " " + sql
	}
	return s
}

// onStep lets the tests find SQL steps that none of them executes.
var onStep = func(Step) {}

// oneLine returns the error's text on a single line. pgx writes a line for each address that it tried.
func oneLine(err error) string {
	text := strings.Join(strings.Fields(err.Error()), " ")
	return strings.ReplaceAll(text, "failed to connect", "connect")
}
