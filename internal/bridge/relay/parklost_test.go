package relay_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A parked row may exist nowhere else: the application may have deleted it, and the slot does not send it again.
func TestLostParkedRowsStopTheBridge(t *testing.T) {
	t.Parallel()
	firstKey := func(ctx context.Context, kv jetstream.KeyValue) string {
		keys, err := kv.Keys(ctx)
		if err != nil {
			return ""
		}
		return keys[0]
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
			return kv.Delete(ctx, firstKey(ctx, kv))
		},
		"key purged": func(ctx context.Context, _ jetstream.JetStream, kv jetstream.KeyValue) error {
			return kv.Purge(ctx, firstKey(ctx, kv))
		},
		"key overwritten": func(ctx context.Context, _ jetstream.JetStream, kv jetstream.KeyValue) error {
			_, err := kv.PutString(ctx, firstKey(ctx, kv), "{}")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newParkingEnv(t, "{}")
			b := e.startStreaming(t)
			e.insert(t, "a", 1, 2000)
			e.insert(t, "a", 2, 10)
			e.insert(t, "b", 3, 10)
			e.wantStates(t, "parked 1, waiting 2")
			e.wantEvents(t, "b", " 3")
			if err := b.end(t); err != nil {
				t.Fatal(err)
			}
			kv, err := e.js.KeyValue(t.Context(), "tidegate_parked")
			if err == nil {
				err = lose(t.Context(), e.js, kv)
			}
			if err != nil {
				t.Fatal(err)
			}
			wantExit(t, start(t, e.cfg), 30*time.Second, exitcode.NATS, "KV_tidegate_parked")
			acceptAll(t, e.cfg, "KV_tidegate_parked")
			b = e.startStreaming(t)
			e.insert(t, "b", 4, 10)
			e.wantEvents(t, "b", " 3 4")
			if err := b.end(t); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// The promoted standby does not have the transaction of the parked row, so for this database the event never happened.
func TestParkedRowMissingAfterFailoverIsNotPublished(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	e := newParkingEnvOn(t, pg, "{}")
	b := e.startStreaming(t)
	e.insert(t, "b", 1, 10)
	e.insert(t, "c", 1, 2000)
	e.wantStates(t, "parked 1")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	pg.Backup(t)
	b = e.startStreaming(t)
	e.insert(t, "a", 2, 2000)
	e.insert(t, "a", 3, 10)
	e.wantStates(t, "parked 1, parked 2, waiting 3")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	pg.FailOver(t)
	wantExit(t, start(t, e.cfg), 30*time.Second, exitcode.Drift, "this server does not have those")
	acceptAll(t, e.cfg, "2 parked rows belong to transactions that this server does not have")
	e.setMaxMsgSize(t, 10_000)
	b = e.startStreaming(t)
	e.wantStates(t, "parked 1, discarded 2, discarded 3")
	e.insert(t, "a", 4, 10)
	e.wantEvents(t, "a", " 4")
	if err := b.end(t); err != nil {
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
	e := newParkingEnvOn(t, pg, "{}")
	b := e.startStreaming(t)
	e.insert(t, "c", 1, 2000)
	e.wantStates(t, "parked 1")
	must(b.end(t))
	kv, err := e.js.KeyValue(t.Context(), "tidegate")
	must(err)
	// unsaved runs a bridge, and then takes back its checkpoints and what it has confirmed.
	unsaved := func(do func(), back func(testing.TB)) {
		before, err := kv.Get(t.Context(), e.cfg.Source.Name)
		must(err)
		pg.Backup(t)
		b := e.startStreaming(t)
		do()
		must(b.end(t))
		back(t)
		_, err = kv.Put(t.Context(), before.Key(), before.Value())
		must(err)
	}
	unsaved(func() { e.insert(t, "a", 2, 2000); e.wantStates(t, "parked 1, parked 2") }, pg.FailOver)
	wantExit(t, start(t, e.cfg), 30*time.Second, exitcode.Drift, "this server does not have those")
	acceptAll(t, e.cfg, "1 parked rows belong to transactions that this server does not have")
	unsaved(func() { e.wantStates(t, "parked 1, discarded 2") }, pg.Restore)
	b = e.startStreaming(t)
	e.insert(t, "a", 3, 10)
	e.wantEvents(t, "a", " 3")
	must(b.end(t))
}
