//go:build upgrade && record

package upgrade_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease090 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease090'.
func TestRecordRelease090(t *testing.T) {
	released := release090.program(t, "tidegate")
	t.Run("skipped", func(t *testing.T) {
		s := skipRow(t, released)
		s.save("skipped", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("notes", func(t *testing.T) {
		s := withSmallStream(t, "poll", fixtureConfig)
		app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		t.Cleanup(app.Close)
		deliver := func(messages int, finished string) {
			for range messages {
				_, err := s.js.Publish(t.Context(), "outbox.other", nil)
				must(t, err)
			}
			command := s.deliver(released, app.URL, "--create-tables")
			s.awaitTrue("SELECT to_regclass('tidegate_inbox.reader') IS NOT NULL")
			s.awaitTrue("SELECT count(*) = 1 FROM tidegate_inbox.reader WHERE " + finished)
			env.Stop(t, command)
		}
		deliver(1, "seq = 1")
		deliver(5+4, "seq = 10") // the stream holds five

		streams := slices.DeleteFunc(s.savedStreams(), func(saved savedStream) bool { return saved.Config.Name != stream })
		s.save("notes", state{Streams: streams}, "tidegate_inbox.reader", "tidegate_inbox.version")
	})
}

// skipRow lets the first start of a program skip one row.
func skipRow(t *testing.T, p *testkit.Program) *installation {
	t.Helper()
	s := withSmallStream(t, "wal", skipConfig)
	s.insertSerialRow("skipped", "1 minute")
	bridge := s.run(p)
	s.command(p, "verify") // waits for the checkpoint
	env.Stop(t, bridge)
	return s
}
