// Package mirror keeps a copy of a published table as the manual tells consumers to, without any code of the bridge, and compares it
// with the table.
package mirror

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Row is the published state of a row.
type Row struct {
	Properties map[string]any
	Geometry   any
}

// Apply returns, by key, the rows that a consumer has after the messages of one table. If wanted is not nil, the consumer keeps only
// the rows that it accepts.
func Apply(messages []*Message, wanted func(*Message) bool) map[string]Row {
	rows := map[string]Row{}
	var unheard map[string]Row // since the last snapshot_begin
	for _, m := range messages {
		switch m.Marker {
		case "truncated":
			clear(rows)
		case "snapshot_begin":
			unheard = maps.Clone(rows)
		case "snapshot_end":
			for key := range unheard {
				delete(rows, key)
			}
			unheard = nil
		default:
			delete(unheard, m.Key)
			if m.Action == "removed" || m.Action == "left" || wanted != nil && !wanted(m) {
				delete(rows, m.Key)
			} else {
				rows[m.Key] = m.after(rows[m.Key])
			}
		}
	}
	return rows
}

func (m *Message) after(old Row) Row {
	row := m.Row
	if len(m.Unchanged) > 0 {
		row.Properties = maps.Clone(row.Properties)
	}
	for _, name := range m.Unchanged {
		row.Properties[name] = old.Properties[name]
	}
	return row
}

// Copies returns the indexes of begin and end of each complete copy in the messages of one table.
func Copies(messages []*Message) (frames [][2]int) {
	begin := -1
	for i, m := range messages {
		switch {
		case m.Marker == "snapshot_begin":
			begin = i
		case m.Marker == "snapshot_end" && begin >= 0:
			frames, begin = append(frames, [2]int{begin, i}), -1
		}
	}
	return frames
}

// Select returns the rows of a query, by key. Its columns are key, geometry as GeoJSON if there is one, and the properties.
func Select(t testing.TB, url, query string) map[string]Row {
	t.Helper()
	return testkit.Value[map[string]Row](t, url, `SELECT coalesce(json_object_agg(key,
		json_build_object('properties', j - 'key' - 'geometry', 'geometry', j->'geometry')), '{}') FROM (`+query+`) AS r, to_jsonb(r) AS j`)
}

// Await waits until a consumer of the messages that read returns has exactly the rows of want. If it gets no closer for timeout,
// the test fails with the messages of some rows that differ. For wanted, see Apply.
func Await(t testing.TB, timeout time.Duration, what string, want map[string]Row, read func() []*Message, wanted func(*Message) bool) {
	t.Helper()
	for deadline := testkit.NewDeadline(timeout); ; <-time.After(min(timeout, 300*time.Millisecond)) {
		messages := read()
		got := Apply(messages, wanted)
		keys := Differing(got, want)
		if len(keys) == 0 {
			return
		}
		if deadline.Passed(len(keys)) {
			for _, key := range keys[:min(3, len(keys))] {
				t.Logf("key %s is %.20v %.80s, want %.20v %.80s, after%s", key, got[key].Properties, fmt.Sprint(got[key].Geometry),
					want[key].Properties, fmt.Sprint(want[key].Geometry), History(messages, key))
			}
			t.Fatalf("%s: %d rows differ; the consumer has %d, the table %d", what, len(keys), len(got), len(want))
		}
	}
}

// Differing returns the keys of the rows that only one side has, or that are not equal, in order.
func Differing(got, want map[string]Row) []string {
	all := maps.Clone(got)
	maps.Copy(all, want)
	maps.DeleteFunc(all, func(key string, _ Row) bool {
		_, isGot := got[key]
		_, isWanted := want[key]
		return isGot == isWanted && reflect.DeepEqual(got[key], want[key])
	})
	return slices.Sorted(maps.Keys(all))
}

// History describes the last messages that concern a key, each on a new line.
func History(messages []*Message, key string) (text string) {
	messages = slices.DeleteFunc(slices.Clone(messages), func(m *Message) bool { return m.Marker == "" && m.Key != key })
	for _, m := range messages[max(0, len(messages)-15):] {
		text += fmt.Sprintf("\n%d %s %s %s %.20v %v", m.Sequence, m.Subject, m.ID, m.Late, m.Properties, m.Unchanged)
	}
	return text
}
