package acceptance_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// propertiesSystem returns a system whose features have properties, and a function that starts its bridge. mode is wal, lookup or poll.
func propertiesSystem(t *testing.T, mode string) (*system, func() *testkit.Process) {
	t.Helper()
	s := featureSystem(t)
	testkit.Exec(t, s.url, `ALTER TABLE features ADD "A note" text, ADD seen timestamptz[], ADD secret text DEFAULT 'hidden';
		ALTER TABLE features ALTER "A note" SET STORAGE EXTERNAL`)
	s.config = strings.Replace(s.config, "public.features}", "public.features, properties: [A note, seen]}", 1)
	ready := `"msg":"streaming"`
	if mode == "poll" {
		s.config, ready = strings.NewReplacer("name: app", "name: app, kind: poll", "\nslot:", "\n#").Replace(s.config), `"msg":"polling"`
	} else {
		s.config = strings.Replace(s.config, "kind: feature", "kind: feature\n    geometry: "+mode, 1)
	}
	s.grant(t, nil)
	return s, func() *testkit.Process {
		p := s.launch(t, nil)
		p.WaitLog(t, time.Minute, ready)
		return p
	}
}

// editFeature gives feature 1 its next version, with an event.
func (s *system) editFeature(t *testing.T, set string) {
	t.Helper()
	testkit.Exec(t, s.url, "UPDATE features SET version = version + 1, "+set+
		"; INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, version, 'changed' FROM features")
}

// wantProperties waits for n messages, and checks how the last ones begin: the statuses of geometry and properties, and the properties.
func (s *system) wantProperties(t *testing.T, n int, want ...string) {
	t.Helper()
	s.awaitMessages(t, uint64(n))
	for i, m := range s.readStream(t, "GEO")[n-len(want):] {
		var body struct {
			Geometry   string          `json:"geometry_status"`
			Status     string          `json:"properties_status"`
			Properties json.RawMessage `json:"properties"`
		}
		err := json.Unmarshal(m.Data, &body)
		if got := fmt.Sprintf("%s %s %s", body.Geometry, body.Status, body.Properties); err != nil || !strings.HasPrefix(got, want[i]) {
			t.Errorf("got %.200s (%v), want %s", got, err, want[i])
		}
	}
}

func TestFeaturesHaveTheirProperties(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"wal", "lookup", "poll"} {
		t.Run(mode, func(t *testing.T) {
			if mode != "wal" {
				testkit.Long(t)
			}
			t.Parallel()
			s, start := propertiesSystem(t, mode)
			p := start()
			s.createFeature(t, "1", "NULL")
			s.wantProperties(t, 1, `null ok {"A note":null,"seen":null}`)
			stop(t, p)

			s.editFeature(t, `"A note" = ''`)
			s.editFeature(t, `"A note" = '("\,', seen = '{2026-01-02 03:00+02,NULL}', geom = '`+berlin+`'`)
			const latest = `{"A note":"(\"\\,","seen":["2026-01-02T01:00:00+00:00",null]}`
			earlier := "newer newer " + latest
			if mode == "wal" {
				earlier = `null ok {"A note":"","seen":null}`
			}
			p = start()
			s.wantProperties(t, 3, earlier, "ok ok "+latest)
			s.wantOutput(t, "2026-01-02T01:00:00+00:00", "explain", "--full", s.featureIDs(t)[2])
			s.wantOutput(t, "this shows the feature as it is now", "explain", s.featureIDs(t)[1])

			for i, step := range [][2]string{
				{`"A note" = repeat('x', 1100000)`, "ok omitted_too_large null"},
				{`"A note" = repeat('y', 1000000)`, `ok ok {"A note":"yyy`},
				{`geom = ST_Buffer(geom, 1, 1000)`, `omitted_too_large ok {"A note":"yyy`}, // the WAL lacks the unchanged note
			} {
				s.editFeature(t, step[0])
				s.wantProperties(t, 4+i, step[1])
			}
			testkit.Exec(t, s.url, "DELETE FROM features; INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('1', 7, 'removed')")
			s.wantProperties(t, 7, "missing missing null")
			stop(t, p)

			testkit.Exec(t, s.url, "ALTER TABLE features DROP seen")
			if _, out := s.bin.Run(t, time.Minute, testkit.Call{Args: []string{"doctor"}, Config: s.config}); !contains(out, `"seen"`) {
				t.Errorf("doctor does not name the missing column: %s", out)
			}
		})
	}
}

func TestRetriedMoveHasNewerProperties(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s, start := propertiesSystem(t, "wal")
	testkit.Exec(t, s.url, "ALTER TABLE features REPLICA IDENTITY FULL")
	p := start()
	s.createFeature(t, "1", "'"+berlin+"'")
	s.awaitMessages(t, 1)
	stop(t, p)
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = 300 })
	p = start()
	s.editFeature(t, `"A note" = 'parked', geom = '`+munich+`'`)
	s.awaitParked(t, 1)
	stop(t, p)
	testkit.Exec(t, s.url, `UPDATE features SET version = 3, "A note" = 'later'`)
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = -1 })
	p = start()
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	const later = `newer newer {"A note":"later","seen":null}`
	s.wantProperties(t, 3, later, later)
	stop(t, p)
}
