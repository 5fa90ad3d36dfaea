package parker_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// A parked row may exist nowhere else: the application may have deleted it, and the slot does not send it again.
func TestLostParkedRowsStopTheBridge(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	firstRowKey := func(ctx context.Context, kv jetstream.KeyValue) string {
		keys, err := kv.Keys(ctx)
		if err != nil {
			return ""
		}
		return keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasPrefix(key, parking.BucketKey("app", "")) })]
	}
	for name, lose := range map[string]func(context.Context, jetstream.JetStream, jetstream.KeyValue) error{
		"bucket deleted": func(ctx context.Context, js jetstream.JetStream, _ jetstream.KeyValue) error {
			return js.DeleteKeyValue(ctx, "tidegate_parked")
		},
		"bucket purged": func(ctx context.Context, js jetstream.JetStream, _ jetstream.KeyValue) error {
			st, err := js.Stream(ctx, "KV_tidegate_parked")
			if err != nil {
				return err
			}
			return st.Purge(ctx)
		},
		"key deleted": func(ctx context.Context, _ jetstream.JetStream, kv jetstream.KeyValue) error {
			return kv.Delete(ctx, firstRowKey(ctx, kv))
		},
		"key purged": func(ctx context.Context, _ jetstream.JetStream, kv jetstream.KeyValue) error {
			return kv.Purge(ctx, firstRowKey(ctx, kv))
		},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.HasSuffix(name, "purged") { // package parking tests that a purged row is lost as a deleted one is
				testkit.Long(t)
			}
			t.Parallel()
			e := inprocess.NewParking(t, testkit.SharedPostgres(t))
			b := e.StartStreaming(t)
			e.Insert("a", 1, 2000)
			e.Insert("a", 2, 10)
			e.Insert("b", 3, 10)
			e.WantStates("parked 1, waiting 2")
			e.WantEvents("b", "3")
			if err := b.End(t); err != nil {
				t.Fatal(err)
			}
			kv, err := e.JS.KeyValue(t.Context(), "tidegate_parked")
			if err == nil {
				err = lose(t.Context(), e.JS, kv)
			}
			if err != nil {
				t.Fatal(err)
			}
			inprocess.WantExit(t, inprocess.Start(t, e.Config), 30*time.Second, exitcode.NATS, "KV_tidegate_parked")
			inprocess.AcceptAll(t, e.Config, "KV_tidegate_parked")
			b = e.StartStreaming(t)
			e.Insert("b", 4, 10)
			e.WantEvents("b", "3 4")
			if err := b.End(t); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// The promoted standby does not have the transaction of the parked row, so for this database the event never happened.
func TestParkedRowMissingAfterFailoverIsNotPublished(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	pg := testkit.Postgres(t)
	e := inprocess.NewParking(t, pg)
	b := e.StartStreaming(t)
	e.Insert("b", 1, 10)
	e.Insert("c", 1, 2000)
	e.WantStates("parked 1")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	pg.Backup(t)
	b = e.StartStreaming(t)
	e.Insert("a", 2, 2000)
	e.Insert("a", 3, 10)
	e.WantStates("parked 1, parked 2, waiting 3")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	pg.FailOver(t)
	inprocess.WantExit(t, inprocess.Start(t, e.Config), 30*time.Second, exitcode.Drift, "this server does not have those")
	inprocess.AcceptAll(t, e.Config, "2 parked rows belong to transactions that this server does not have")
	e.SetMaxMsgSize(10_000)
	b = e.StartStreaming(t)
	e.WantStates("parked 1, discarded 2, discarded 3")
	e.Insert("a", 4, 10)
	e.WantEvents("a", "4")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

// The entry of a discarded row keeps its position, which the server lacks.
func TestBridgeResumesIfNoCheckpointCoversTheDiscardOfALostRow(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pg := testkit.Postgres(t)
	e := inprocess.NewParking(t, pg)
	b := e.StartStreaming(t)
	e.Insert("c", 1, 2000)
	e.WantStates("parked 1")
	must(b.End(t))
	kv, err := e.JS.KeyValue(t.Context(), "tidegate")
	must(err)
	// unsaved runs a bridge, and then takes back its checkpoints and what it has confirmed.
	unsaved := func(do func(), back func(testing.TB)) {
		before, err := kv.Get(t.Context(), e.Config.Source.Name)
		must(err)
		pg.Backup(t)
		b := e.StartStreaming(t)
		do()
		must(b.End(t))
		back(t)
		_, err = kv.Put(t.Context(), before.Key(), before.Value())
		must(err)
	}
	unsaved(func() { e.Insert("a", 2, 2000); e.WantStates("parked 1, parked 2") }, pg.FailOver)
	inprocess.WantExit(t, inprocess.Start(t, e.Config), 30*time.Second, exitcode.Drift, "this server does not have those")
	inprocess.AcceptAll(t, e.Config, "1 parked row belongs to a transaction that this server does not have")
	unsaved(func() { e.WantStates("parked 1, discarded 2") }, pg.Restore)
	b = e.StartStreaming(t)
	e.Insert("a", 3, 10)
	e.WantEvents("a", "3")
	must(b.End(t))
}
