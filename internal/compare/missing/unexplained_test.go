package missing_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRowsOfUnknownAgeAreSuspectOnlyOnEvidence(t *testing.T) {
	for name, tc := range map[string]struct {
		skipped int
		deleted uint64
		unknown int64
		suspect bool
	}{
		"skipped and expired":     {2, 0, 5, false},
		"more than that explains": {1, 0, 5, true},
		"a deleted message":       {9, 6, 6, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetup(t, 10, jetstream.StreamConfig{MaxMsgs: 5})
			testkit.Exec(t, s.url, "ALTER TABLE outbox ALTER id TYPE text, DROP created_at")
			s.putRows(3, 10)
			if tc.deleted > 0 {
				stream, err := s.js.Stream(t.Context(), "OUT")
				if err == nil {
					err = stream.DeleteMsg(t.Context(), tc.deleted)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			counts, findings := s.compare(func(c *missing.Comparison) {
				side := &c.Sides[0]
				side.Table.Optional, side.Table.Sparse, c.FromFirstMessage = []string{"created_at"}, true, true
				table, err := outboxsql.Open(t.Context(), c.Tx, side.Table)
				if err == nil {
					side.Boundary, err = outboxsql.NewBoundary(t.Context(), c.Tx, table)
				}
				if err != nil {
					t.Fatal(err)
				}
				side.Boundary.Skipped = outboxsql.Skipped{Rows: tc.skipped, At: createdAt(2)}
			})
			counted := counts.UnknownAge == tc.unknown && counts.Rows == 10-tc.unknown
			if !counted || len(findings) > 0 || (counts.Suspect != "") != tc.suspect {
				t.Errorf("found %v and %+v", findings, counts)
			}
		})
	}
}
