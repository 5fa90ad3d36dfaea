package start

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Another instance can take or drop the slot between its inspection and the drop. Neither may end this instance.
func TestAStartDropsNoSlotThatIsInUseAndAcceptsThatItIsGone(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := testkit.Postgres(t, testkit.Conf("wal_sender_timeout", "0")).PlainDatabase(t)
	sql := testkit.Connect(t, url)
	at := slot.Config{URL: url, Slot: "inspected", Publication: "events"}
	s := idleStarter()
	s.source.Slot = at
	slots := func(condition string) int {
		return testkit.Value[int](t, url, "SELECT count(*) FROM pg_replication_slots WHERE "+condition)
	}

	testkit.Exec(t, url, "CREATE PUBLICATION events")
	testkit.Exec(t, url, testkit.CreateSlotSQL(at.Slot))
	server, err := slot.Inspect(ctx, sql, at)
	if err != nil {
		t.Fatal(err)
	}

	if s.Lock, err = s.source.Lock(ctx, sql); err != nil {
		t.Fatal(err)
	}
	defer s.unlock()

	other, err := slot.Connect(ctx, at)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.Start(ctx); err != nil {
		t.Fatal(err)
	}
	err = s.dropInspectedSlot(ctx, s.Lock, server.Slot)
	if !errors.Is(err, errorpolicy.ErrConcurrentStart) || slots("active") != 1 {
		t.Errorf("a slot in use: got %v, and %d slots in use", err, slots("active"))
	}

	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, func() bool { return slots("active") == 0 }, "the slot is free")
	for _, state := range []string{"free", "gone"} {
		err := s.dropInspectedSlot(ctx, s.Lock, server.Slot)
		if err != nil || slots("true") != 0 {
			t.Errorf("a slot that is %s: got %v, and %d slots", state, err, slots("true"))
		}
	}
}
