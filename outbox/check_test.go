package outbox_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/router"
)

func orderPaid(change func(*outbox.Event)) outbox.Event {
	e := outbox.Event{AggregateType: "order", AggregateID: "4711", Type: "OrderPaid", Payload: map[string]int{"total": 4999}}
	change(&e)
	return e
}

func withHeader(name, value string) outbox.Event {
	return orderPaid(func(e *outbox.Event) { e.Headers = map[string]string{name: value} })
}

func withPayload(p any) outbox.Event { return orderPaid(func(e *outbox.Event) { e.Payload = p }) }

func TestRefusedEventDoesNotAbortTheTransaction(t *testing.T) {
	t.Parallel()
	url := database(t)
	conn := testkit.Connect(t, url)
	good := orderPaid(func(*outbox.Event) {})
	for _, c := range []struct {
		event outbox.Event
		want  string
	}{
		{orderPaid(func(e *outbox.Event) { e.AggregateType = "" }), "the aggregate type is empty"},
		{orderPaid(func(e *outbox.Event) { e.AggregateID = "" }), "the aggregate id is empty"},
		{orderPaid(func(e *outbox.Event) { e.Type = "" }), "the event type is empty"},
		{orderPaid(func(e *outbox.Event) { e.Type = "a\x00" }), "the event type has a zero byte"},
		{orderPaid(func(e *outbox.Event) { e.AggregateID = "\xff" }), "the aggregate id is not valid UTF-8"},
		{orderPaid(func(e *outbox.Event) { e.ID = "4711" }), `the id "4711" is not a uuid`},
		{orderPaid(func(e *outbox.Event) { e.ID = strings.Repeat("a", 36) }), "is not a uuid"},
		{withPayload(json.RawMessage(`{"a":}`)), "the payload is not JSON"},
		{withPayload([]byte(strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001))), "nested deeper than the limit of 10000 levels"},
		{withPayload([]byte{}), "the payload is empty"},
		{withPayload(math.NaN()), "convert the payload to JSON: json: unsupported value: NaN"},
		{withPayload(json.RawMessage("\"\xff\"")), "the payload is not valid UTF-8"},
		{withPayload("a\x00"), `the escape sequence \u0000, which jsonb cannot store`},
		{withPayload(json.RawMessage(`"\\\u0000"`)), `the escape sequence \u0000`},
		{withPayload(json.RawMessage(`"\ud800"`)), `the escape sequence \ud800`},
		{withPayload(json.RawMessage(`"\ud83d\u0041"`)), `the escape sequence \ud83d`},
		{withPayload(strings.Repeat("x", 1<<20)), "max_payload of the NATS server): store large data elsewhere"},
		{withPayload(json.RawMessage("1e131072")), "the number 1e131072, and jsonb stores at most 131072 digits"},
		{withPayload(json.RawMessage("[0.1e-16383]")), "the number 0.1e-16383,"},
		{withPayload(json.RawMessage("0e9999999999")), "the number 0e9999999999,"},
		{withHeader("Nats-Rollup", "all"), `the header "Nats-Rollup" is reserved`},
		{withHeader("Schema-Version", "2"), "set SchemaVersion instead"},
		{withHeader("a", "\x00"), "the value of header a has a zero byte"},
	} {
		err := pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
			err := outbox.Write(t.Context(), tx, good, c.event)
			if err == nil || !strings.HasPrefix(err.Error(), `write event 2 of 2 ("`) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			return outbox.Write(t.Context(), tx, good)
		})
		if err != nil {
			t.Errorf("%s: the transaction is unusable: %v", c.want, err)
		}
	}
	if n := testkit.Value[int](t, url, "SELECT count(*)::int FROM outbox"); n != 23 {
		t.Errorf("%d rows", n)
	}
}

// TestWriteRefusesExactlyTheEventsThatTheBridgeWouldPark compares the errors of Write with those of the bridge's router and publisher.
func TestWriteRefusesExactlyTheEventsThatTheBridgeWouldPark(t *testing.T) {
	t.Parallel()
	url := database(t)
	conn := testkit.Connect(t, url)
	long := strings.Repeat
	for name, e := range map[string]outbox.Event{
		"usual":                              orderPaid(func(*outbox.Event) {}),
		"reserved header":                    withHeader("nats-x", ""),
		"header of the bridge":               withHeader("TIDEGATE-ID", ""),
		"similar names":                      withHeader("Natsy", "x"),
		"empty name":                         withHeader("", "x"),
		"space in a name":                    withHeader("a b", "x"),
		"colon in a name":                    withHeader("a:b", "x"),
		"name that is not ASCII":             withHeader("ä", "x"),
		"name with every allowed symbol":     withHeader("a!#$%&'*+-.^_`|~1", "x"),
		"line end in a value":                withHeader("a", "x\r\ny"),
		"own content type":                   withHeader("Content-Type", "text/csv"),
		"headers that fit":                   withHeader("a", long("x", 64000)),
		"headers too large":                  withHeader("a", long("x", 65530)),
		"encoded headers that fit":           withHeader("a", long("%", 21300)),
		"encoded headers too large":          withHeader("a", long("\n", 22000)),
		"quotes that fit in the column":      withHeader("a", long(`"`, 32700)),
		"quotes too long for the column":     withHeader("a", long(`"`, 32800)),
		"subject that fits":                  orderPaid(func(e *outbox.Event) { e.AggregateID = long("x", 3827) }),
		"subject too long":                   orderPaid(func(e *outbox.Event) { e.AggregateID = long("x", 3828) }),
		"encoded subject that fits":          orderPaid(func(e *outbox.Event) { e.AggregateID = long(".", 1275) }),
		"encoded subject too long":           orderPaid(func(e *outbox.Event) { e.AggregateID = long(" ", 1276) }),
		"C1 controls in a subject":           orderPaid(func(e *outbox.Event) { e.AggregateID = long("\u0085", 640) }),
		"payload that fits":                  withPayload(long("x", 1<<20-1100)),
		"payload too large":                  withPayload(long("x", 1<<20-100)),
		"payload that fits as jsonb":         withPayload(json.RawMessage("[" + long(" ", 1<<20) + "1]")),
		"escapes that fit as jsonb":          withPayload(json.RawMessage(`"` + long(`\u00fc`, 300000) + `"`)),
		"HTML":                               withPayload(long("<", 900000)),
		"payload that jsonb makes too large": withPayload(json.RawMessage("[1" + long(",1", 400000) + "]")),
		"exponents that fit":                 withPayload(slices.Repeat([]float64{1e300}, 3400)),
		"exponents too large":                withPayload(slices.Repeat([]float64{1e300}, 3500)),
		"longest numbers":                    withPayload(json.RawMessage("[1e131071, 1e-16383]")),
		"tombstone":                          withPayload(nil),
	} {
		var refused error
		err := pgx.BeginFunc(t.Context(), conn, func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), "TRUNCATE outbox")
			refused = outbox.Write(t.Context(), tx, e)
			return err
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if parked := bridgeError(t, url, e); (refused != nil) != (parked != nil) {
			t.Errorf("%s: Write returns %v, the bridge %v", name, refused, parked)
		}
	}
}

// bridgeError returns why the bridge would park the event's row, in its default configuration.
func bridgeError(t *testing.T, url string, e outbox.Event) error {
	t.Helper()
	body, err := json.Marshal(e.Payload)
	if err != nil {
		t.Fatal(err)
	}
	headers, err := json.Marshal(e.Headers)
	if err != nil {
		t.Fatal(err)
	}
	table := &event.Table{Name: "public.outbox", Kind: event.KindEvent, Columns: event.DefaultColumns(event.KindEvent)}
	r, err := router.New(router.Config{Source: "app", Table: table, Subject: "outbox.{aggregate_type}.{aggregate_id}"})
	if err != nil {
		t.Fatal(err)
	}
	id := []byte("3f9c7a52-0c1e-4b7d-9a70-5d2f6c1b8e43")
	var m event.Message
	err = r.Fill(&m, &event.Event{
		Table: table, ID: id, Key: id, CommittedAt: time.Now(), Position: event.Position{Timeline: 1, Commit: 1}, ContentType: "application/json",
		AggregateType: []byte(e.AggregateType), AggregateID: []byte(e.AggregateID), EventType: []byte(e.Type),
		Headers: headers, Payload: []byte(testkit.Value[string](t, url, "SELECT $1::jsonb::text", string(body))),
	}, nil)
	if err != nil {
		return err
	}
	stream := publish.Stream{Name: "OUTBOX", Subjects: []string{"outbox.*.*"}, MaxMsgSize: -1}
	return stream.Check(&m, 1<<20)
}

// TestPayloadSizeIsMeasuredAsPostgreSQLPrintsIt has PostgreSQL print random payloads as jsonb, and searches for the smallest MaxPayload with which
// each is accepted.
func TestPayloadSizeIsMeasuredAsPostgreSQLPrintsIt(t *testing.T) {
	t.Parallel()
	url := database(t)
	seed := uint64(time.Now().UnixNano())
	dice := rand.New(rand.NewPCG(seed, 0))
	conn := testkit.Connect(t, url)
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	smallestLimit := func(e outbox.Event) int {
		low, high := 0, 1<<20
		for low < high {
			if middle := (low + high) / 2; (outbox.Outbox{MaxPayload: max(middle, 1)}).Write(t.Context(), tx, e) == nil {
				high = middle
			} else {
				low = middle + 1
			}
		}
		return low
	}
	overhead := smallestLimit(withPayload(nil))
	texts := strings.Fields(`1e300 -1.5E+3 1.2345e2 12e-1 5e-324 0.00120e2 0.001e5 100e-2 -0 -0.00 0e9 0e-3 10.01 [1e2,true,"1e9"]`)
	for range 40 {
		texts = append(texts, randomJSON(dice, 4))
	}
	for _, text := range texts {
		want := testkit.Value[int](t, url, "SELECT octet_length($1::jsonb::text)", text)
		if got := smallestLimit(withPayload(json.RawMessage(text))) - overhead; got != want {
			t.Errorf("seed %d: %s has %d bytes as jsonb, and Write counts %d", seed, text, want, got)
		}
	}
}

func randomJSON(dice *rand.Rand, depth int) string {
	strings := []string{`"a, b: c"`, `"\\\"\n"`, `"\u00fc\ud83d\ude00\u0022\u0001"`, `"ü"`, `""`, `" "`}
	if depth == 0 {
		return strings[dice.IntN(len(strings))]
	}
	space := []string{"", " ", "\n\t"}[dice.IntN(3)]
	text := ""
	for i := range dice.IntN(4) {
		if i > 0 {
			text += space + ","
		}
		if depth%2 == 0 {
			text += fmt.Sprintf(`%s"k%d"%[1]s:`, space, i)
		}
		text += space + []string{"1", "-2.50", "true", "null", randomJSON(dice, depth-1), randomJSON(dice, depth-1)}[dice.IntN(6)]
	}
	if depth%2 == 0 {
		return "{" + text + "}"
	}
	return "[" + text + "]"
}
