package demo

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Summary is the result of the demo: outbox rows compared with the messages of the whole stream, without deduplication.
type Summary struct {
	Committed  int `json:"committed"`
	Published  int `json:"published"`
	RolledBack int `json:"rolled_back"`
	Parked     int `json:"parked,omitempty"` // with the rows that wait behind them
	Discarded  int `json:"discarded,omitempty"`
	Missing    int `json:"missing"`
	Unexpected int `json:"unexpected"` // messages of rows that were never committed
	Duplicates int `json:"duplicates"`
	OutOfOrder int `json:"out_of_order"`
	Misplaced  int `json:"misplaced"` // messages published under another aggregate than their row's

	Layer *Layer `json:"layer,omitempty"` // nil with polling

	// Verified is what the bridge has found when it checked its own work. It is nil with polling.
	Verified []records.Verification `json:"verified,omitempty"`
	polled   bool
	// hadOutages leaves the latencies out of the text, because they measure the outages.
	hadOutages bool

	P50    Milliseconds `json:"commit_to_stream_p50_ms"`
	P99    Milliseconds `json:"commit_to_stream_p99_ms"`
	Folder string       `json:"folder,omitempty"` // of the kept data

	// Examples name some of the faulty rows.
	Examples []string `json:"examples,omitempty"`
}

// complete adds what the comparison does not know.
func (s *Summary) complete(e *environment, l *ledger) {
	latency := l.latency(0.50, 0.99)
	s.P50, s.P99 = Milliseconds(latency[0]), Milliseconds(latency[1])
	_, _, s.RolledBack = l.counts()
	if e.keep {
		s.Folder = e.dir
	}
}

// Milliseconds is a duration that is written to JSON in milliseconds, with three decimals.
type Milliseconds time.Duration

// MarshalJSON returns a number with three decimals.
func (m Milliseconds) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, "%.3f", time.Duration(m).Seconds()*1000), nil
}

// UnmarshalJSON parses the output of MarshalJSON.
func (m *Milliseconds) UnmarshalJSON(text []byte) error {
	var number float64
	if err := json.Unmarshal(text, &number); err != nil {
		return err
	}
	*m = Milliseconds(number * float64(time.Millisecond))
	return nil
}

func (m Milliseconds) String() string { return fmt.Sprintf("%.1f ms", time.Duration(m).Seconds()*1000) }

// print writes the summary as text.
func (s *Summary) print(w io.Writer) error {
	out, _, _ := screen.New(w, w)
	out.Exact(screen.Plain, "", "") // after the events
	switch {
	case s.auditError() != nil:
	case s.Parked+s.Discarded > 0:
		out.Verdict(screen.Good, "", "Every committed row is stored once and in order, or is parked or discarded.")
	default:
		out.Verdict(screen.Good, "", "Every committed row is stored once, in order.")
	}
	var facts screen.Facts
	facts.Add("committed", "%s", units.Count(s.Committed, "outbox row", "outbox rows"))
	facts.Add("published", "%s", units.Count(s.Published, "message", "messages"))
	facts.Add("rolled back", "%s, on purpose", units.Rows(s.RolledBack))
	if s.Parked > 0 {
		facts.Add("parked or waiting", "%s", units.Rows(s.Parked))
	}
	if s.Discarded > 0 {
		facts.Add("discarded", "%s", units.Rows(s.Discarded))
	}
	for _, c := range s.faults() {
		facts.Add(c.name, "%d", c.count)
	}
	if l := s.Layer; l != nil {
		facts.Add("layer", "%s rebuilt from %s, without an outbox; %s",
			units.Rows(l.Rows), units.Count(l.Messages, "message", "messages"), units.Count(l.Different, "differs", "differ"))
	}
	for _, v := range s.Verified {
		facts.Add("verified", "%s: %s", v.Table, v)
	}
	if s.polled {
		facts.Add("verified", "only by this demo; polling marks a row after the stream has acknowledged it")
	}
	if !s.hadOutages {
		facts.Add("commit to stream", "p50 %v, p99 %v", s.P50, s.P99)
	}
	facts.AddAll("examples", s.Examples...)
	out.Facts("", facts)
	return out.Err()
}

func (s *Summary) printJSON(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(s)
}

type fault struct {
	name  string
	count int
}

func (s *Summary) faults() []fault {
	return []fault{
		{"missing", s.Missing},
		{"unexpected", s.Unexpected},
		{"duplicates", s.Duplicates},
		{"out of order", s.OutOfOrder},
		{"misplaced", s.Misplaced},
	}
}

// auditError returns nil if the stream holds every committed row once and in order, and nothing else. Parked and discarded rows are no fault.
func (s *Summary) auditError() error {
	var wrong []string
	for _, f := range s.faults() {
		if f.count != 0 {
			wrong = append(wrong, fmt.Sprintf("%s %d", f.name, f.count))
		}
	}
	if s.Layer != nil && s.Layer.Different > 0 {
		wrong = append(wrong, units.Count(s.Layer.Different, "row of the layer differs", "rows of the layer differ"))
	}
	if s.Committed == 0 {
		wrong = append(wrong, "nothing was committed")
	}
	if wrong == nil {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Found, Err: errors.New("compare outbox and stream: " + strings.Join(wrong, ", ")),
		Hint: "run it again with --keep and read the bridge's log",
	}
}
