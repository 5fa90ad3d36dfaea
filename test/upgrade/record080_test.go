//go:build upgrade && record

package upgrade_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease080 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease080'.
func TestRecordRelease080(t *testing.T) {
	released := release080.program(t, "tidegate")
	t.Run("replayed", func(t *testing.T) {
		s := withSmallStream(t, "wal", replayConfig)
		bridge := s.run(released)
		s.insertSerialRow("before", "0")
		s.exec("SELECT nextval('serial_outbox_id_seq')") // the id of the row that the test adds
		s.insertSerialRow("last", "0")
		s.awaitVerified("last", `"found":2`)
		env.Stop(t, bridge)
		testkit.DropSlots(t, s.url)
		s.insertSerialRow("gap", "0")

		// The comparison of three rows is so short that polling would miss it.
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		bucket, err := s.js.KeyValue(ctx, gapRecord.bucket)
		must(t, err)
		changes, err := bucket.Watch(ctx, gapRecord.key)
		must(t, err)
		onlyOwesComparison := func(gap []byte) bool {
			return strings.Contains(string(gap), "older rows are not compared yet") && !strings.Contains(string(gap), `"since"`)
		}
		replay := s.start(released, "replay")
		for change := range changes.Updates() {
			if change != nil && onlyOwesComparison(change.Value()) {
				break
			}
		}
		replay.Kill(t)

		if gap := s.entry(gapRecord).Data; !onlyOwesComparison(gap) {
			t.Fatalf("the replay was not killed during the comparison: the gap is %q", gap)
		}
		s.awaitEventTypes("1", "before last gap")
		s.save("replayed", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("delivery", func(t *testing.T) {
		s := interruptDelivery(t, released)
		streams := slices.DeleteFunc(s.savedStreams(), func(saved savedStream) bool { return saved.Config.Name != stream })
		s.save("delivery", state{Streams: streams}, "tidegate_inbox.reader", "tidegate_inbox.active", "tidegate_inbox.processed", "tidegate_inbox.parked")
	})
}
