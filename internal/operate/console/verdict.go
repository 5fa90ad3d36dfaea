package console

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// verdict is whether events are being published, and if not, what to do.
type verdict struct {
	Level    level     `json:"level"`
	Title    string    `json:"title"`
	Findings []finding `json:"findings"` // the most urgent first
}

type level string

const (
	isOK level = "ok"
	warn level = "warn"
	bad  level = "bad"
)

type finding struct {
	Level level  `json:"level"`
	Title string `json:"title"`
	Why   string `json:"why"`
	Fixes []fix  `json:"fixes"`
}

// fix is a step against a problem. A command can be run as it is.
type fix struct {
	Kind string `json:"kind"` // command, sql, config or text
	Text string `json:"text"`
}

func command(text string) fix { return fix{"command", text} }

// hints returns a hint as text, if there is one, and then commands.
func hints(hint string, commands ...string) (all []fix) {
	if hint != "" {
		all = append(all, fix{"text", hint})
	}
	for _, c := range commands {
		all = append(all, command(c))
	}
	return all
}

const (
	runDoctor = "tidegate doctor" // names the statement or setting for what it finds
	reach     = "check that the server is running and that postgres.url is correct"
)

// judge derives the verdict. What follows from a server that is down is not reported again.
func (s *Server) judge(f *facts) verdict {
	all := []finding{}
	if f.natsErr != nil {
		all = append(all, finding{bad, "NATS cannot be reached", f.natsErr.Error(), hints(publish.Explain(f.natsErr), runDoctor)})
	}
	if f.postgresErr != nil {
		all = append(all, finding{bad, "PostgreSQL cannot be read", f.postgresErr.Error(), hints(cmp.Or(slot.Explain(f.postgresErr), reach), runDoctor)})
	}
	all = append(all, slotFindings(f)...)
	if f.bridge == nil {
		all = append(all, noBridge(f))
	} else {
		all = append(all, s.bridgeFindings(f)...)
	}
	all = slices.Concat(all, tableFindings(f), unsentFindings(f))
	slices.SortStableFunc(all, func(a, b finding) int { return cmp.Compare(a.Level, b.Level) }) // bad is before warn
	switch {
	case len(all) > 0:
		return verdict{all[0].Level, all[0].Title, all}
	case f.bridge.Role == "standby":
		return verdict{isOK, "This bridge stands by, and another one publishes", all}
	case f.bridge.Role != "active":
		return verdict{warn, "The bridge is starting", all}
	}
	return verdict{isOK, "Events are being published", all}
}

// slotFindings reports a slot that is lost, missing, or retains too much WAL.
func slotFindings(f *facts) (all []finding) {
	r := f.slot
	if r == nil {
		return nil
	}
	var causes []string
	for _, c := range r.Causes {
		if c.Kind == slotmonitor.CauseDrift {
			all = append(all, finding{bad, "The publication leaves rows out", c.Text, hints(incident.PublicationAltered.Advice(), incident.Command)})
		} else {
			causes = append(causes, c.Text)
		}
	}
	why := strings.Join(append(slices.Clone(r.Reasons), causes...), "; ")
	switch {
	case r.Level == slotmonitor.Lost:
		all = append(all, finding{bad, "The slot is lost", why, hints((&slot.LostError{Reason: r.Invalid}).Hint(), incident.Command)})
	case !r.Exists && f.bridge != nil && r.Level != slotmonitor.OK:
		all = append(all, finding{bad, "The slot does not exist", why, hints((&slot.MissingSlotError{}).Hint(), incident.Command)})
	case r.Exists && r.Level != slotmonitor.OK && len(r.Reasons) > 0:
		found := finding{warn, sentence(r.Reasons[0]), strings.Join(append(slices.Clone(r.Reasons[1:]), causes...), "; "), hints("", runDoctor)}
		if r.Level.Bad() {
			found.Level = bad
		}
		all = append(all, found)
	}
	return all
}

// tableFindings reports tables that are not published, or whose copy does not go on.
func tableFindings(f *facts) (all []finding) {
	for _, t := range f.tables {
		switch is, title := status.TableLevel(t.Status); {
		case is.Bad():
			all = append(all, finding{bad, sentence(title), t.Problem, hints("", runDoctor)})
		case is != slotmonitor.OK:
			all = append(all, finding{warn, sentence(title), t.Problem, []fix{}})
		}
	}
	return all
}

// unsentFindings reports rows that nothing will publish.
func unsentFindings(f *facts) (all []finding) {
	for _, u := range f.unsent {
		found := finding{warn, sentence(u.What), sentence(u.Why), []fix{}}
		if u.Command != "" {
			found.Fixes = hints("", u.Command)
		}
		if status.UnsentLevel(u).Bad() {
			found.Level = bad
		}
		all = append(all, found)
	}
	return all
}

// sentence returns a text that begins with a capital letter.
func sentence(text string) string {
	first, n := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[n:]
}

func noBridge(f *facts) finding {
	if f.slot != nil && f.slot.Active {
		return finding{
			warn, "A bridge is running, but its status cannot be read", f.bridgeErr,
			hints("name the address of its HTTP server (http.listen there)", "tidegate console --bridge HOST:9464"),
		}
	}
	hint := "if it has ended with exit code 4, 6 or 7, " + incident.Command + " shows why"
	if f.slot != nil && !f.slot.Exists {
		hint = "the slot does not exist. At a first start the bridge creates it; otherwise " + (&slot.MissingSlotError{}).Hint()
	}
	return finding{bad, "No bridge is running", f.bridgeErr, hints(hint, "tidegate run")}
}

// bridgeFindings reports the problems of a bridge, unless a server that is down explains them.
func (s *Server) bridgeFindings(f *facts) (all []finding) {
	b := f.bridge
	if f.natsErr == nil && f.postgresErr == nil {
		for _, err := range f.streamErrs {
			all = append(all, finding{bad, "A stream cannot be read", err.Error(), hints(publish.Explain(err), runDoctor)})
		}
		for _, p := range b.Problems {
			all = append(all, finding{bad, "The bridge cannot publish: " + p.What, p.Why, hints("", runDoctor)})
		}
		for _, p := range b.Degraded {
			if p.What == instance.ProblemParked || p.What == pipeline.ProblemTables || p.What == relay.ProblemUnsent { // they have findings of their own
				continue
			}
			next := runDoctor
			if p.What == instance.ProblemGap {
				next = incident.Command
			}
			all = append(all, finding{warn, "The bridge works with a restriction: " + p.What, p.Why, hints("", next)})
		}
		if b.NATSDown != "" && len(b.Problems) == 0 {
			all = append(all, finding{bad, "The bridge is not connected to NATS", b.NATSDown, hints("", runDoctor)})
		}
	}
	if b.Parked > 0 {
		all = append(all, finding{warn, slotmonitor.ParkedText(b.Parked, b.Waiting), "A parked row cannot be published as it is, and later rows of its aggregate wait behind it", hints("", "tidegate parked")})
	}
	if s.config.Polls() && f.backlog != nil {
		if is := status.BacklogLevel(s.config, f.backlog, b); is != slotmonitor.OK {
			found := finding{warn, "The oldest unpublished row is " + f.backlog.Age.Span("") + " old", "", hints("", runDoctor)}
			if is.Bad() {
				found.Level = bad
			}
			all = append(all, found)
		}
	}
	return all
}
