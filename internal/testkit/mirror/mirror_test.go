package mirror_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// changes holds the bodies of messages. A name begins with the key.
var changes = map[string]string{
	"a1":        `{"action": "created", "properties": {"v": 1, "note": "long"}, "geometry": "here"}`,
	"a2":        `{"action": "changed", "properties": {"v": 2}, "unchanged": ["note"], "geometry": "here"}`,
	"a2-whole":  `{"action": "existing", "properties": {"v": 2, "note": "long"}, "geometry": "here"}`,
	"a2-moved":  `{"action": "changed", "properties": {"v": 2, "note": "long"}, "geometry": "there"}`,
	"a2-secret": `{"action": "changed", "properties": {"v": 2, "note": "long", "secret": 1}, "geometry": "here"}`,
	"b1":        `{"action": "created", "properties": {"v": 1}}`,
	"b-empty":   `{"action": "created"}`,
	"b-removed": `{"action": "removed"}`,
	"b-left":    `{"action": "left"}`,
}

// messages returns changes and markers by their names.
func messages(t testing.TB, names string) (all []*mirror.Message) {
	for i, name := range strings.Fields(names) {
		header, body := nats.Header{"Tidegate-Aggregate-Id": {name[:1]}}, changes[name]
		if body == "" {
			header, body = nats.Header{"Tidegate-Marker": {name}}, "{}"
		}
		all = append(all, mirror.Parse(t, uint64(i+1), "table.t", header, []byte(body)))
	}
	return all
}

func TestOracleOfACopyFails(t *testing.T) {
	var table map[string]mirror.Row
	if err := json.Unmarshal([]byte(`{"a": {"properties": {"v": 2, "note": "long"}, "geometry": "here"}}`), &table); err != nil {
		t.Fatal(err)
	}
	const lacks, differs, keeps = "1 rows differ; the consumer has 0,", "1 rows differ; the consumer has 1,", "1 rows differ; the consumer has 2,"
	for name, c := range map[string]struct{ messages, reason string }{
		"right":                       {"a1 b1 a2 b-removed", ""},
		"right after a departure":     {"a1 b1 a2 b-left", ""},
		"right after a truncation":    {"b1 truncated a1 a2", ""},
		"right after a copy":          {"a1 b1 snapshot_begin a2-whole snapshot_end", ""},
		"lost row":                    {"", lacks},
		"lost update":                 {"a1", differs},
		"lost unchanged value":        {"a2", differs},
		"lost removal":                {"a1 b1 a2", keeps},
		"lost end of a copy":          {"a1 b1 snapshot_begin a2-whole", keeps},
		"lost row of a copy":          {"a1 a2 snapshot_begin snapshot_end", lacks},
		"reordered updates":           {"a2-whole a1", differs},
		"reordered removal":           {"a1 a2 b-removed b1", keeps},
		"reordered truncation":        {"a1 a2 truncated", lacks},
		"invented row without values": {"a1 a2 b-empty", keeps},
		"invented column":             {"a1 a2-secret", differs},
		"wrong geometry":              {"a1 a2-moved", differs},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				mirror.Await(t, time.Nanosecond, "t", table, func() []*mirror.Message { return messages(t, c.messages) }, nil)
			})
		})
	}
}

func TestOracleOfAStreamFails(t *testing.T) {
	server := testkit.NATS(t)
	js := server.JetStream(t)
	server.Stream(t, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Duplicates: 100 * time.Millisecond})
	stream := mirror.NewStream(js, "S")
	for i, c := range []struct {
		id     int
		reason string
	}{{1, ""}, {2, ""}, {1, "stored twice, at 1 and 3"}} {
		testkit.Eventually(t, time.Minute, func() bool {
			ack, err := js.Publish(t.Context(), "s", []byte("{}"), jetstream.WithMsgID(fmt.Sprint("app/public.t/", c.id)))
			return err == nil && !ack.Duplicate
		}, "the message is stored")
		testkit.CheckOracle(t, c.reason, func(t testing.TB) {
			if got := len(stream.Of(t, "public.t")); got != i+1 {
				t.Errorf("%d messages are read, want %d", got, i+1)
			}
		})
	}
}
