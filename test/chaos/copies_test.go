package chaos_test

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// No place touches the edge of the area.
const (
	areaBox     = "13.305,52.205,13.605,52.405"
	whereInArea = " WHERE place && ST_MakeEnvelope(" + areaBox + ", 4326)"
)

func inArea(m *mirror.Message) bool {
	return m.BBox != nil && m.BBox[0] > 13.305 && m.BBox[1] > 52.205 && m.BBox[2] < 13.605 && m.BBox[3] < 52.405
}

// areaConsumer configures an inbox that follows the area. Without PostGIS it follows the whole layer.
func (s *tables) areaConsumer() inbox.Config {
	c := inbox.Config{Stream: tablesStream, Subjects: []string{"table.layer.>"}}
	if s.spatial {
		code, out := s.Program.Run(s.t, patience, testkit.Call{
			Args: []string{"area", "--bbox", areaBox, "--table", "public.layer"}, Config: s.Config,
		})
		if code != 0 {
			s.t.Fatal(out)
		}
		c.Subjects = slices.DeleteFunc(strings.Fields(out), func(word string) bool { return !strings.HasPrefix(word, "geo.") })
	}
	return c
}

func receive(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	_, err := tx.Exec(ctx, "INSERT INTO received (subject, headers, body) VALUES ($1, $2, $3)", e.Subject, e.Header, string(e.Data))
	return err
}

// received returns the messages in the order in which the inbox has applied them.
func (s *tables) received() (messages []*mirror.Message) {
	for _, r := range testkit.Column[struct {
		N             uint64
		Subject, Body string
		Headers       nats.Header
	}](s.t, s.URL, "SELECT to_json(received) FROM received ORDER BY n") {
		messages = append(messages, mirror.Parse(s.t, r.N, r.Subject, r.Headers, []byte(r.Body)))
	}
	return messages
}

func (s *tables) of(table string) []*mirror.Message { return s.stream.Of(s.t, "public."+table) }

func (s *tables) rows(table, where string) map[string]mirror.Row {
	columns := "id AS key, version, name, note"
	if s.spatial && table == "layer" {
		columns += ", ST_AsGeoJSON(place, 7)::json AS geometry"
	}
	return mirror.Select(s.t, s.URL, "SELECT "+columns+" FROM "+table+where)
}

// compare waits until each consumer has exactly its rows: one of all messages, one that begins with the last copy, and the inbox.
func (s *tables) compare() {
	for _, table := range tableNames {
		want, copies := s.rows(table, ""), mirror.Copies(s.of(table))
		for what, from := range map[string]int{table: 0, table + " since its last copy": copies[len(copies)-1][0]} {
			mirror.Await(s.t, patience, what, want, func() []*mirror.Message { s.pass(0); return s.of(table)[from:] }, nil)
		}
	}
	if s.spatial {
		mirror.Await(s.t, patience, "the area", s.rows("layer", whereInArea), s.received, inArea)
	} else {
		mirror.Await(s.t, patience, "the inbox", s.rows("layer", ""), s.received, nil)
	}
}

// checkVersions checks that each committed insert and update has one message, even if a later one has replaced it.
func (s *tables) checkVersions() {
	for _, table := range tableNames {
		count := map[any]int{}
		for _, m := range s.of(table) {
			if m.Action == "created" || m.Action == "changed" {
				count[m.Properties["version"]]++
			}
		}
		for _, v := range testkit.Column[struct {
			Key     string
			Version float64
		}](s.t, s.URL, "SELECT json_build_object('key', id::text, 'version', version) FROM versions WHERE relation = $1", table) {
			// Without the old row, a change of an unpublished column is an event too, and repeats the version.
			if n := count[v.Version]; n == 0 || n > 1 && table == "layer" {
				s.t.Fatalf("%s: %d messages have version %v:%s", table, n, v.Version, mirror.History(s.of(table), v.Key))
			}
		}
	}
}

// checkMessages checks that no row goes back to an earlier version or was rolled back, and that the run has proved enough.
func (s *tables) checkMessages(table string) {
	messages, newest, count := s.of(table), map[string]float64{}, map[string]int{}
	for i, m := range messages {
		count[m.Action]++
		count["unchanged"] += len(m.Unchanged)
		if m.Late != "" {
			count[m.Late]++
		}
		version, has := m.Properties["version"].(float64)
		if !has || m.Late == "repair" { // it has the present state, ahead of the changes that waited for it
			continue
		}
		if version < newest[m.Key] || m.Properties["name"] == rolledBack {
			s.t.Fatalf("%s: an outdated or uncommitted state:%s", table, mirror.History(messages[:i+1], m.Key))
		}
		newest[m.Key] = version
	}
	for _, frame := range mirror.Copies(messages) {
		var since []string // the last copied row
		for _, m := range messages[frame[0]+1 : frame[1]] {
			if since = append(since, m.Action); m.Action == "existing" {
				for _, action := range since[:len(since)-1] {
					count[action+" in a copy"]++
				}
				since = nil
			}
		}
	}
	s.t.Logf("%s: %v", table, count)
	needed := []string{"created in a copy", "changed in a copy", "removed in a copy", "truncated"}
	if table == "plain" {
		needed = append(needed, "unchanged")
	} else if s.spatial {
		needed = append(needed, "left")
	}
	for _, what := range needed {
		if count[what] == 0 {
			s.t.Errorf("%s: nothing was %s: the run proves too little", table, what)
		}
	}
}
