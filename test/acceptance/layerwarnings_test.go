package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestUnusableGeometriesWarnWhileTheyLast(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"wal", "poll"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s, start := propertiesSystem(t, mode)
			p := start()
			var events uint64
			create := func(n int, geometry string) {
				for range n {
					events++
					s.createFeature(t, fmt.Sprint(events), geometry)
				}
				s.awaitMessages(t, events)
			}
			wantWarning := func(want float64, after string) {
				t.Helper()
				if got := p.Metric(t, "tidegate_restriction", `name="geometry"`); got != want {
					t.Fatalf("after %s, the restriction is %v", after, got)
				}
			}

			const metres = "'POINT(500000 5870000)'"
			create(1, metres)
			for range 6 {
				events++
				s.editFeature(t, "geom = geom")
			}
			create(6, "NULL")
			wantWarning(0, "one bad shape and NULL")

			create(4, metres)
			create(6, "NULL")
			wantWarning(1, "five bad shapes")
			p.WaitLog(t, time.Minute, "assume_srid")
			p.WaitReady(t, time.Minute)

			create(5, "'"+berlin+"'")
			wantWarning(0, "five good shapes")
			stop(t, p)
		})
	}
}

func TestAnotherCellIsLoggedOnceUnlessThePreviousKeyIsWritten(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		mode, column, place string
		want                int
	}{
		"slot":         {"wal", "other", "11 48", 1},
		"polling":      {"poll", "other", "11 48", 1},
		"same cell":    {"wal", "other", "0 0", 0},
		"previous key": {"wal", "previous_routing_key", "11 48", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, start := propertiesSystem(t, c.mode)
			testkit.Exec(t, s.url, "ALTER TABLE feature_outbox ALTER routing_key SET DEFAULT '8075fffffffffff', ADD "+c.column+" text")
			testkit.Exec(t, s.url, "ALTER TABLE features REPLICA IDENTITY FULL")
			p := start()
			place := "'SRID=4326;POINT(" + c.place + ")'"
			s.createFeature(t, "1", "'SRID=4326;POINT(0 0)'")
			s.editFeature(t, "geom = "+place)
			s.createFeature(t, "2", place)
			testkit.Eventually(t, time.Minute, func() bool { return p.Metric(t, "outbox_rows_relayed_total") == 3 }, "all rows are stored")
			stop(t, p)
			if got := strings.Count(p.Log(), "h3_point: centroid"); got != c.want {
				t.Errorf("%d records name the centroid, want %d", got, c.want)
			}
		})
	}
}
