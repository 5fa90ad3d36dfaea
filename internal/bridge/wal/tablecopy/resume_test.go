package tablecopy_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const copyBoth = "slot: {snapshot: publish}\n" + lifeBoth

func TestTableCopyCompletesRowsWithChangedKeys(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.exec("ALTER TABLE piers ALTER name SET STORAGE EXTERNAL; INSERT INTO piers VALUES (1, repeat('x', 3000))")
	s.run(copyBoth)
	s.await("piers", copyOfOne)
	s.exec("UPDATE piers SET id = 2")
	s.await("piers", "existing 2")
	if body := string(inprocess.Stored(t, s.JS, "table.piers.existing.2")[0].Data()); !strings.Contains(body, strings.Repeat("x", 3000)) {
		t.Errorf("the copied row lacks its value: %s", body)
	}
}

func TestTableCopyResumesWithinAChunk(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newTableLife(t)
	limit := func(messages int64) {
		_, err := s.JS.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
			Name: "OUTBOX", Subjects: []string{"table.>"}, MaxMsgs: messages, Discard: jetstream.DiscardNew, Duplicates: 100 * time.Millisecond,
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	events := func() []string { return strings.Split(s.events("table.>"), ", ") }
	s.exec("INSERT INTO piers SELECT generate_series(1, 300)")
	const config = "slot: {snapshot: publish}\n" + lifePiers
	for _, full := range []int{170, 200} { // both in the fourth chunk
		limit(int64(full))
		stop := s.run(config)
		testkit.Eventually(t, time.Minute, func() bool { return len(events()) == full }, "the stream is full")
		stop()
	}
	limit(-1)
	s.run(config)
	s.await("piers", "snapshot_end")
	all := events()
	if different := slices.Compact(slices.Sorted(slices.Values(all))); len(all) != 302 || len(different) != 302 {
		t.Errorf("%d messages, %d different ones; want 300 rows and 2 markers", len(all), len(different))
	}
}
