package upgrade_test

import (
	"regexp"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// unwanted is the event type of the rows that the tests discard. A message of such a row counts as extra.
const unwanted = "unwanted"

var idTime = regexp.MustCompile(`@\d+`)

func (s *system) messages() []audit.Message {
	s.Helper()
	messages, err := audit.Messages(s.Context(), s.js, stream)
	must(s, err)
	return messages
}

// awaitAll waits until read returns a message for every committed row. The test fails unless there is exactly one, in order.
func (s *system) awaitAll(what string, read func() []audit.Message) {
	s.Helper()
	s.awaitAllUnlessStalled(timeout, what, read)
}

func (s *system) awaitAllUnlessStalled(standstill time.Duration, what string, read func() []audit.Message) {
	s.Helper()
	conn := testkit.Connect(s, s.url)
	var tables []audit.Table
	for _, table := range s.tables {
		table.From = strings.TrimPrefix(table.Name, "public.") + "_wanted"
		_, err := conn.Exec(s.Context(), "CREATE TEMP VIEW "+table.From+" AS SELECT * FROM "+table.Name+" WHERE event_type <> '"+unwanted+"'")
		must(s, err)
		if s.undated {
			table.CreatedAt = ""
		}
		tables = append(tables, table)
	}
	var report audit.Report
	testkit.Drained(standstill, func() int {
		var ledger audit.Ledger
		for _, table := range tables {
			must(s, ledger.Committed(s.Context(), conn, table))
		}
		for _, m := range read() {
			if s.undated {
				m.ID = idTime.ReplaceAllString(m.ID, "")
			}
			ledger.Store(m)
		}
		report = ledger.Report()
		return report.Missing
	})
	if !report.Clean() || report.Committed == 0 {
		s.Fatalf("%s: %v", what, &report)
	}
	s.Logf("%s: %v", what, &report)
}

// checkLateBodies compares the bodies of released and repaired messages with the payloads in a table.
func (s *system) checkLateBodies(table string) {
	s.Helper()
	payloads := testkit.Value[map[string]string](s, s.url, "SELECT json_object_agg(id, payload::text) FROM "+table)
	st, compared := s.stream(stream), 0
	for _, m := range s.messages() {
		id, ofTable := strings.CutPrefix(idTime.ReplaceAllString(m.ID, ""), source+"/"+table+"/")
		if !ofTable || m.Late == "" && m.AggregateID != retried && m.AggregateID != withoutValues { // polling does not mark released rows
			continue
		}
		stored, err := st.GetMsg(s.Context(), m.Sequence)
		must(s, err)
		if compared++; string(stored.Data) != payloads[id] {
			s.Errorf("%s has the body %.80q, want %.80q", m.ID, stored.Data, payloads[id])
		}
	}
	if compared == 0 {
		s.Errorf("no message of %s was released", table)
	}
}
