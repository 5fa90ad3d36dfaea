package chaos_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

var ormOutboxes = []string{"events", "edits", "outbox"}

// ormBody is what the test reads from the body of an event, or of a feature's event.
type ormBody struct {
	N          int
	Version    int    `json:"event_version"`
	Status     string `json:"geometry_status"`
	Geometry   struct{ Coordinates []float64 }
	Properties struct{ Name string }
}

// left returns how many events of the outboxes have no message yet. The test fails at once for a wrong message.
func (s *ormApp) left(outboxes ...string) (events int) {
	s.t.Helper()
	for _, outbox := range outboxes {
		report := s.report(outbox)
		if report.Extra+report.Duplicate+report.OutOfOrder+report.Misplaced > 0 {
			s.t.Fatalf("%s and its messages differ: %s", outbox, &report)
		}
		events += report.Missing
	}
	return events
}

// compare fails unless each event of the ledger is stored once and in order, and nothing else is.
func (s *ormApp) compare() {
	s.t.Helper()
	if left := s.left(ormOutboxes...); left > 0 {
		s.t.Fatalf("%d events are missing", left)
	}
}

// report compares the ledger with the messages of an outbox, by the numbers of the events.
func (s *ormApp) report(outbox string) audit.Report {
	s.t.Helper()
	var ledger audit.Ledger
	table := "public." + outbox
	id := func(number any) string { return fmt.Sprint("app/", table, "/", number) }
	for _, row := range testkit.Column[[]string](s.t, s.URL, "SELECT ARRAY[n::text, aggregate] FROM ledger WHERE outbox = $1 ORDER BY n", outbox) {
		s.check(ledger.Commit(id(row[0]), string(event.AggregateKey(nil, table, []byte(outbox), []byte(row[1])))))
	}
	for _, m := range s.stream.Of(s.t, table) {
		var body ormBody
		s.check(json.Unmarshal(m.Body, &body))
		if outbox == "edits" && !body.describes(m) {
			s.t.Fatalf("message %d does not describe feature %s: %s", m.Sequence, m.Key, m.Body)
		}
		number := cmp.Or(body.N, body.Version)
		ledger.Store(audit.Message{Sequence: m.Sequence, Subject: m.Subject, ID: id(number), AggregateType: outbox, AggregateID: m.Key, Late: m.Late})
	}
	return ledger.Report()
}

// describes reports whether the body has the place and the name of the message's feature. Only the absent feature is missing.
func (b *ormBody) describes(m *mirror.Message) bool {
	id, _ := strconv.Atoi(m.Key)
	if id == absentFeature {
		return b.Status == "missing"
	}
	isInPlace := len(b.Geometry.Coordinates) == 2 && math.Abs(b.Geometry.Coordinates[0]-float64(id)) < 1e-6
	return b.Status != "missing" && isInPlace && b.Properties.Name == fmt.Sprint("building ", id)
}
