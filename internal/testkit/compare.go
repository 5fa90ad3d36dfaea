package testkit

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
)

// compareTimeout allows for a stream of a million messages on a slow machine.
const compareTimeout = 2 * time.Minute

// comparison compares outboxes of a database with a stream.
type comparison struct {
	conn   *pgx.Conn
	js     jetstream.JetStream
	stream string
	tables []audit.Table
}

// Compare compares outboxes of the database at url with the whole stream that they are published to.
func Compare(t testing.TB, url string, server *NATSServer, stream string, tables ...audit.Table) *audit.Report {
	t.Helper()
	return newComparison(t, url, server, stream, tables).run(t)
}

// AllStored waits until the stream holds every committed row, or until no more is stored for timeout. The test fails unless each row
// is then stored once and in order, and nothing else is stored.
func AllStored(t testing.TB, timeout time.Duration, url string, server *NATSServer, stream string, tables ...audit.Table) *audit.Report {
	t.Helper()
	c := newComparison(t, url, server, stream, tables)
	Eventually(t, timeout, func() bool {
		_, err := c.js.Stream(t.Context(), stream)
		return err == nil
	}, "stream %s exists", stream)
	report := c.run(t)
	complete := Drained(timeout, func() int {
		if lacking := report.Committed - c.messages(t); lacking > 0 { // counting is much cheaper than comparing
			return report.Missing + lacking
		}
		report = c.run(t)
		return report.Missing
	})
	if !complete {
		report = c.run(t)
	}
	if !report.Clean() {
		t.Fatalf("stream %s: %v", stream, report)
	}
	return report
}

func newComparison(t testing.TB, url string, server *NATSServer, stream string, tables []audit.Table) *comparison {
	t.Helper()
	return &comparison{Connect(t, url), server.JetStream(t), stream, tables}
}

func (c *comparison) run(t testing.TB) *audit.Report {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience(compareTimeout))
	defer cancel()
	report, err := audit.Compare(ctx, c.conn, c.js, c.stream, c.tables...)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// messages returns the number of messages in the stream.
func (c *comparison) messages(t testing.TB) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience(startTimeout))
	defer cancel()
	stream, err := c.js.Stream(ctx, c.stream)
	if err != nil {
		t.Fatal(err)
	}
	return int(stream.CachedInfo().State.Msgs)
}
