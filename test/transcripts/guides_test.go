package transcripts_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestGuides has the scenes with which the manual's pages about tasks begin. They share one pair of servers, to be cheap.
func TestGuides(t *testing.T) {
	tell(t, "guides", func(s *session) {
		s.findOwnOutbox()
		bridge := s.publishing("retention: {keep: 192h}")
		s.retryParkedRow()
		s.deliverOrders()
		s.deleteOldRows()
		s.startStaging()
		env.Stop(s.t, bridge)
		s.captureFeatures()
	})
}

func (s *session) findOwnOutbox() {
	s.t.Helper()
	s.sql(`CREATE TABLE events (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
			payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
		INSERT INTO events (aggregate_type, aggregate_id, event_type, payload, created_at, published_at) VALUES
			('order', '4711', 'OrderPlaced', '{"total": 4999}', '2026-03-01 13:00+00', '2026-03-01 13:00+00'),
			('order', '4711', 'OrderPaid', '{"total": 4999}', '2026-03-01 13:18+00', NULL)`)
	s.do(initialize + " --role tidegate --password-file tidegate.password")
	s.sql("DROP TABLE events")
}

// retryParkedRow parks a row that exceeds the stream's limit, lifts that limit, and retries the row.
func (s *session) retryParkedRow() {
	s.t.Helper()
	s.limitMessages(1 << 19)
	s.sql(`INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES
		('` + id(4) + `', 'order', '1', 'ReceiptScanned', jsonb_build_object('scan', repeat('x', 600000))), ('` + id(5) + `', 'order', '1', 'OrderPaid', '{}')`)
	s.await(`"parked_rows": 2.*` + caughtUp)
	s.look("tidegate parked")

	s.limitMessages(-1)
	s.do("tidegate parked retry 4")
	s.await(`"parked_rows": 0`)
}

func (s *session) limitMessages(size int32) {
	s.t.Helper()
	js := s.nats.JetStream(s.t)
	stream, err := js.Stream(s.t.Context(), "OUTBOX")
	if err != nil {
		s.t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxMsgSize = size
	if _, err := js.UpdateStream(s.t.Context(), config); err != nil {
		s.t.Fatal(err)
	}
}

// deliverOrders posts the events to an endpoint, and shows the first request of order 1.
func (s *session) deliverOrders() {
	s.t.Helper()
	requests := make(chan string, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Tidegate-Aggregate-Id") == "1" && len(requests) == 0 {
			requests <- requestText(r)
		}
	}))
	defer endpoint.Close()

	const command = "cd && INBOX_TOKEN=secret exec tidegate deliver shipping --subjects 'outbox.order.*' --create-tables --listen 127.0.0.1:0 --to "
	deliver := testkit.Command(s.t, s.env(), "sh", "-c", command+endpoint.URL+"/events")
	testkit.Eventually(s.t, time.Minute, func() bool { return len(requests) > 0 }, "order 1 is posted")
	s.write("request.txt", <-requests)
	s.do("cat request.txt")

	testkit.Eventually(s.t, time.Minute, func() bool {
		out, _ := s.run("tidegate consumers --json", false)
		return strings.Contains(out, `"behind": 0`)
	}, "the consumer has caught up")
	s.look("tidegate consumers")
	env.Stop(s.t, deliver)
}

// requestText returns a request with its headers in alphabetical order, and without those that Go's client adds.
func requestText(r *http.Request) string {
	text := r.Method + " " + r.URL.Path + "\n"
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !slices.Contains([]string{"Accept-Encoding", "Content-Length", "User-Agent"}, name) {
			text += name + ": " + r.Header.Get(name) + "\n"
		}
	}
	body, _ := io.ReadAll(r.Body) // a cut body differs from the transcript
	return fmt.Sprintf("%s\n%s\n", text, body)
}

func (s *session) deleteOldRows() {
	s.t.Helper()
	s.quietly("tidegate verify")
	s.sql("UPDATE outbox SET created_at = created_at - interval '9 days' WHERE event_type = 'OrderPlaced'")
	s.do("tidegate maintain --dry-run")
	s.do("tidegate maintain")
}

// startStaging starts a bridge that has a name and a stream of its own, but production's database and slot.
func (s *session) startStaging() {
	s.t.Helper()
	s.write("staging.yaml", configured+`source: {name: staging}
streams: [{name: STAGING}]
outboxes: [{table: public.outbox, subject: "staging.{aggregate_type}.{aggregate_id}"}]`)
	s.do("tidegate run --config staging.yaml --listen 127.0.0.1:0")
}

func (s *session) captureFeatures() {
	s.t.Helper()
	s.quietly("tidegate migrate up --postgis" + atDatabase)
	s.do("tidegate migrate capture public.features" + atDatabase)
}

// TestPreparedFailover sets a standby up as docs/high-availability.md describes.
func TestPreparedFailover(t *testing.T) {
	testkit.Long(t)
	tell(t, "failover", func(s *session) {
		s.publishing("")
		s.pg.AwaitSlot(s.t, s.pg.Standby(s.t), "tidegate")
		s.look("tidegate doctor --all | grep postgres-failover")
	})
}
