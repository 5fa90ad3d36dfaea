package testkit

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
)

// compareTimeout allows for a stream of a million messages on a slow machine.
const compareTimeout = 2 * time.Minute

// comparison compares outboxes of a database with a stream.
type comparison struct {
	url    string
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
// is then stored once and in order, and nothing else is stored. It does not wait for missing rows once a stored message is wrong.
func AllStored(t testing.TB, timeout time.Duration, url string, server *NATSServer, stream string, tables ...audit.Table) *audit.Report {
	t.Helper()
	c := newComparison(t, url, server, stream, tables)
	Eventually(t, timeout, func() bool {
		_, err := c.js.Stream(t.Context(), stream)
		return err == nil
	}, "stream %s exists", stream)
	report := c.run(t)
	pause := NewDeadline(time.Second)
	complete := Drained(timeout, func() int {
		// Counting is much cheaper than comparing. So too few messages are compared only once, when no more have come for a while.
		messages := c.messages(t)
		if lacking := report.Committed - messages; lacking > 0 && (!pause.Passed(lacking) || messages == report.Stored && report.Extra == 0) {
			if staysWrong(report, nil) {
				return 0
			}
			return report.Missing + lacking
		}
		earlier := report
		if report = c.run(t); staysWrong(report, earlier) {
			return 0
		}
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

// staysWrong reports whether a report has a fault that no further message can correct. An extra message may belong to a row that was
// committed during the comparison. So it counts only if the earlier report, which may be nil, had one too, and no row has come since.
func staysWrong(report, earlier *audit.Report) bool {
	invented := earlier != nil && earlier.Extra > 0 && report.Extra > 0 && earlier.Committed == report.Committed
	return invented || report.Duplicate > 0 || report.OutOfOrder > 0 || report.Misplaced > 0
}

func newComparison(t testing.TB, url string, server *NATSServer, stream string, tables []audit.Table) *comparison {
	t.Helper()
	return &comparison{url, server.JetStream(t), stream, tables}
}

func (c *comparison) run(t testing.TB) *audit.Report {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience(compareTimeout))
	defer cancel()
	conn := comparing.take(t, c.url)
	defer comparing.put(t, c.url, conn)
	report, err := audit.Compare(ctx, conn, c.js, c.stream, c.tables...)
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
