package outboxes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// everything returns the headers and bodies of all streams and buckets.
func (s *system) everything() string {
	s.Helper()
	var all strings.Builder
	js := s.nats.JetStream(s)
	for info := range js.ListStreams(s.Context()).Info() {
		stream, err := js.Stream(s.Context(), info.Config.Name)
		if err != nil {
			s.Fatal(err)
		}
		for seq := range info.State.LastSeq {
			if m, err := stream.GetMsg(s.Context(), seq+1); err == nil { // a bucket has gaps
				fmt.Fprintf(&all, "%v %s\n", m.Header, m.Data)
			}
		}
	}
	return all.String()
}

func TestCredentialsOfARowReachNATSOnlyIfTheFileNamesThem(t *testing.T) {
	const credentials = `"authorization": "secret", "COOKIE": "secret", "Proxy-Authorization": "secret", "Set-Cookie": "wanted"`
	for _, kind := range []string{"wal", "poll"} {
		for name, first := range map[string]string{"together": `"X-Id": "1"`, "one by one": `"X-Id": "1", "Nats-Msg-Id": "1"`} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := newEmptySystem(t)
				testkit.Exec(t, s.url, `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text NOT NULL DEFAULT 'Paid', aggregate_id text,
					payload jsonb DEFAULT '{}', headers jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`)
				insert := func(aggregate, headers string) {
					testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_id, headers) VALUES ($1, $2)", aggregate, "{"+headers+", "+credentials+"}")
				}
				insert("1", first)
				if out := s.draft(kind); !strings.Contains(out, "X-Id: 1") || strings.Contains(out, "secret") || strings.Contains(out, "wanted") {
					t.Errorf("init prints:\n%s", out)
				}

				s.setOutboxKey("headers: {X-Id: {column: headers, path: X-Id}, Set-Cookie: {column: headers, path: Set-Cookie}}")
				s.start()
				if m := s.messages(1)["1"]; m.Header.Get("Set-Cookie") != "wanted" {
					t.Errorf("the headers are %v", m.Header)
				}
				insert("2", `"X-Parked": "1", "X-Id": "`+strings.Repeat("%", 30_000)+`"`)
				testkit.Eventually(t, patience, func() bool { return strings.Contains(s.everything(), "X-Parked") }, "the row is parked")
				if strings.Contains(s.everything(), "secret") {
					t.Error("NATS has a credential")
				}
			})
		}
	}
}

func TestAColumnThatIsAddedLaterStaysPrivate(t *testing.T) {
	for _, kind := range []string{"wal", "poll"} {
		for layout, columns := range map[string]string{
			"ours":     "aggregate_type text, aggregate_id text, event_type text, created_at timestamptz NOT NULL DEFAULT now()",
			"Debezium": "aggregatetype text, aggregateid text, type text",
		} {
			t.Run(kind+"/"+layout, func(t *testing.T) {
				t.Parallel()
				s := newEmptySystem(t)
				const row = "INSERT INTO outbox VALUES (gen_random_uuid(), DEFAULT, '{}', NULL, 'order', '1', 'Paid')"
				testkit.Exec(t, s.url, "CREATE TABLE outbox (id uuid PRIMARY KEY, seq bigserial, payload jsonb, published_at timestamptz, "+columns+");"+row)
				s.draft(kind)
				testkit.Exec(t, s.url, `ALTER TABLE outbox ADD headers jsonb DEFAULT '{"X-Address": "a"}', ADD traceparent text DEFAULT '00-1-2-01',
					ADD aggregate_version int DEFAULT 1`)
				s.start()
				for _, m := range s.messages(1) {
					if m.Subject != "outbox.order.1" || m.Header.Get("X-Address")+m.Header.Get("traceparent")+m.Header.Get("Tidegate-Version") != "" {
						t.Errorf("%s has the headers %v", m.Subject, m.Header)
					}
				}
			})
		}
	}
}
