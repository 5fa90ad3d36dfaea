package outboxes_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const eventColumns = "aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb, published_at timestamptz"

// firstAnswer matches a question up to the # of its first answer, with that answer's SQL and indentation.
var firstAnswer = regexp.MustCompile(`(?m)^ *\w+: !choose\n(?: *# .*\n)* *#   (DO .*)\n( *)#`)

// asks runs init, also over its former file, and returns the keys that the file leaves open.
func (s *system) asks(kind string) (keys string) {
	s.Helper()
	s.command("init", "--force", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(), "--source-kind", kind, "-o", s.file)
	for _, m := range regexp.MustCompile(`(\w+): !choose`).FindAllStringSubmatch(read(s.T, s.file), -1) {
		keys += " " + m[1]
	}
	return strings.TrimSpace(keys)
}

// addColumns follows the first answer of each question.
func (s *system) addColumns() {
	s.Helper()
	for _, m := range firstAnswer.FindAllStringSubmatch(read(s.T, s.file), -1) {
		testkit.Exec(s, s.url, m[1])
		s.edit(m[0], m[2])
	}
}

func TestTheFirstAnswerPutsAPolledTableInOrder(t *testing.T) {
	for name, columns := range map[string]string{
		"now()":             "id uuid PRIMARY KEY, created_at timestamptz NOT NULL DEFAULT now()",
		"due":               "id uuid PRIMARY KEY, created_at timestamptz NOT NULL, available_at timestamptz",
		"a cached sequence": "id bigint GENERATED ALWAYS AS IDENTITY (CACHE 20) PRIMARY KEY, created_at timestamptz NOT NULL DEFAULT now()",
		"seq is taken":      "id uuid PRIMARY KEY, seq int, created_at timestamptz NOT NULL DEFAULT now()",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEmptySystem(t)
			testkit.Exec(t, s.url, "CREATE TABLE outbox ("+columns+", "+eventColumns+")")
			if keys := s.asks("wal"); strings.Contains(keys, "order_by") {
				t.Error("init asks for the order of a slot")
			}
			for range 2 { // an open question stays open
				if keys := s.asks("poll"); keys != "order_by" {
					t.Fatalf("init asks for %q", keys)
				}
			}
			s.addColumns()
			if keys := s.asks("poll"); keys != "" {
				t.Fatalf("after the answer, init asks for %q", keys)
			}
			if n := s.outOfOrder(s.configuredTable()); n > 0 {
				t.Errorf("%d events are out of order", n)
			}
		})
	}
}

func TestTheFirstAnswerTellsReusedIDsApart(t *testing.T) {
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newEmptySystem(t)
			testkit.Exec(t, s.url, "CREATE TABLE outbox (id bigserial PRIMARY KEY, "+eventColumns+")")
			if keys := s.asks(kind); keys != "created_at" {
				t.Fatalf("init asks for %q", keys)
			}
			s.addColumns()
			s.start()
			const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'Paid')"
			testkit.Exec(t, s.url, insert)
			if id := s.messages(1)["1"].Header.Get("Nats-Msg-Id"); !strings.Contains(id, "/1@") {
				t.Errorf("the message id %s has no time", id)
			}
		})
	}
}

func TestNoColumnIsOfferedForAnOutboxInUse(t *testing.T) {
	t.Parallel()
	s := newEmptySystem(t)
	testkit.Exec(t, s.url, "CREATE TABLE outbox (id bigint PRIMARY KEY, "+eventColumns+")")
	if keys := s.asks("poll"); keys != "created_at order_by" {
		t.Fatalf("init asks for %q", keys)
	}

	s.edit(read(t, s.file), "{source: {kind: poll}, outboxes: [{table: public.outbox}]}")
	if keys := s.asks("poll"); keys != "" {
		t.Fatalf("over a complete file, init asks for %q", keys)
	}
	s.grant()
	s.edit(read(t, s.file), "")
	if keys := s.asks("poll"); keys != "" {
		t.Errorf("for a table that is polled, init asks for %q", keys)
	}
}
