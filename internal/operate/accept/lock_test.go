package accept_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAPlanActsOnlyOnTheSlotAndTheCheckpointThatItHasRead(t *testing.T) {
	t.Parallel()
	s := inprocess.New(t, testkit.SharedPostgres(t), nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.Bridge.End(t))
	sql := testkit.Connect(t, s.URL)
	awaitUnlocked := func() {
		free := func() bool { return slotlock.CheckFree(t.Context(), sql, s.Slot) == nil }
		testkit.Eventually(t, time.Minute, free, "the start lock is free")
	}
	read := func() *accept.Acceptance {
		t.Helper()
		awaitUnlocked()
		a, err := inprocess.CheckAccept(t, s.Config)
		must(err)
		return a
	}
	replaceSlot := func() {
		testkit.DropSlots(t, s.URL)
		testkit.Exec(t, s.URL, testkit.CreateSlotSQL(s.Slot))
	}
	wantOvertaken := func(a *accept.Acceptance, since string) {
		t.Helper()
		lock, err := a.Lock(t.Context())
		if err == nil {
			lock.Release()
		}
		if !accept.IsOvertaken(err) {
			t.Errorf("%s since the plan, and the lock gives %v", since, err)
		}
	}

	a := read()
	replaceSlot()
	wantOvertaken(a, "the slot was replaced")

	a = read()
	lock, err := a.Lock(t.Context())
	must(err)
	defer lock.Release()
	replaceSlot()
	if err := a.DropSlot(t.Context(), lock); !accept.IsOvertaken(err) || inprocess.Slots(t, s.URL, "true") == 0 {
		t.Errorf("a slot that was replaced under the lock: %v", err)
	}
	lock.Release()

	a = read()
	lock, err = a.Lock(t.Context())
	must(err)
	defer lock.Release()
	kv, err := s.JS.KeyValue(t.Context(), publish.Bucket)
	must(err)
	must(kv.Delete(t.Context(), "app"))
	if err := a.ApplyToRestore(t.Context(), lock, &a.State); !accept.IsOvertaken(err) {
		t.Errorf("a checkpoint that was deleted under the lock: %v", err)
	}
	lock.Release()

	awaitUnlocked()
	wantOvertaken(a, "the checkpoint was deleted")
}
