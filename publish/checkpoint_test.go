package publish

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
)

func testCheckpoint() *Checkpoint {
	return &Checkpoint{
		Source:      "app.prod",
		Identity:    Identity{SystemID: "7301234567890123456", DatabaseOID: 16384, Database: "app", Slot: "tidegate"},
		Position:    event.Position{Timeline: 1, Commit: 0x16B374D848, Index: 7},
		CommittedAt: time.Date(2026, 11, 30, 22, 53, 39, 123456000, time.UTC),
		CommittedBy: time.Date(2026, 11, 30, 22, 53, 39, 500000000, time.UTC),
		Confirmable: 0x16B374D900,
		Streams:     map[string]Mark{"OUTBOX": {Seq: 42, MsgID: "app.prod/public.outbox/7"}},
		Subjects:    map[string][]string{"OUTBOX": {"outbox.*.*"}},
		Phase:       "initial",
		InitialFrom: map[string]Mark{"OUTBOX": {Seq: 1}},
		Fingerprints: map[string]Fingerprint{"OUTBOX": {
			Created: time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC), Seq: 41, MsgID: "app.prod/public.outbox/6",
			StoredAt: time.Date(2026, 11, 30, 22, 53, 38, 0, time.UTC), MaxAge: time.Hour, Limited: true,
		}},
		ForeignUpTo: map[string]uint64{"OUTBOX": 12},
		Lost:        map[string]uint64{"OUTBOX": 30},
		AcceptedAt:  time.Date(2026, 11, 29, 0, 0, 0, 0, time.UTC),
		Parked:      Parked{Rows: 3, Upto: 17},
		Catalog:     json.RawMessage(`{"lsn":"16/B374D900"}`),
		WrittenAt:   time.Date(2026, 11, 30, 22, 53, 40, 0, time.UTC),
	}
}

func openCheckpoints(t *testing.T, c *Conn) (*Checkpoints, *Checkpoint) {
	t.Helper()
	k, err := OpenCheckpoints(testContext(t), c, 1, jetstream.FileStorage)
	if err != nil {
		t.Fatal(err)
	}
	cp, err := k.Load(testContext(t), "app.prod")
	if err != nil {
		t.Fatal(err)
	}
	return k, cp
}

func TestCheckpointIsReadAsItWasWritten(t *testing.T) {
	c := connect(t, startServer(t, nil))
	k, none := openCheckpoints(t, c)
	if none != nil {
		t.Fatalf("a checkpoint exists before the first write: %+v", none)
	}
	want := testCheckpoint()
	want.Passed, want.Tables = json.RawMessage(`"passed"`), json.RawMessage(`"tables"`)
	want.Horizon, want.Server = json.RawMessage(`"horizon"`), json.RawMessage(`"server"`)
	want.Overlaps = true
	want.Fingerprints["OTHER"] = Fingerprint{First: 3, FirstAt: want.AcceptedAt, Consumed: true}
	for range 3 {
		want.Position.Index++
		if err := k.Save(testContext(t), slotlock.None, want); err != nil {
			t.Fatal(err)
		}
	}
	if _, got := openCheckpoints(t, c); !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
	bare := &Checkpoint{Source: "app.prod"}
	if err := k.Save(testContext(t), slotlock.None, bare); err != nil {
		t.Fatal(err)
	}
	if _, got := openCheckpoints(t, c); !reflect.DeepEqual(got, bare) {
		t.Fatalf("got  %+v\nwant %+v", got, bare)
	}
}

func TestDeletedCheckpointIsLoadedAsNil(t *testing.T) {
	c := connect(t, startServer(t, nil))
	k, _ := openCheckpoints(t, c)
	if err := k.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
		t.Fatal(err)
	}
	if err := k.kv.Delete(testContext(t), "app.prod"); err != nil {
		t.Fatal(err)
	}
	again, none := openCheckpoints(t, c)
	if none != nil {
		t.Fatalf("a deleted checkpoint is %+v", none)
	}
	if err := again.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
		t.Fatalf("write after the deletion: %v", err)
	}
}

func TestCheckpointOfAnotherWriterIsAConflict(t *testing.T) {
	c := connect(t, startServer(t, nil))
	first, _ := openCheckpoints(t, c)
	second, _ := openCheckpoints(t, c)
	if err := first.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
		t.Fatal(err)
	}
	err := second.Save(testContext(t), slotlock.None, testCheckpoint())
	var conflict *ConflictError
	if !errors.As(err, &conflict) || conflict.Source != "app.prod" {
		t.Fatalf("error %v", err)
	}
	if class, _ := Classify(err); class != Fatal {
		t.Fatalf("class %v", class)
	}
	if err := first.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
		t.Fatalf("the owner can no longer write: %v", err)
	}
}

// An earlier write of this process is applied late, after Save found that it had failed. That is no conflict.
func TestLateCheckpointWriteIsNoConflict(t *testing.T) {
	c := connect(t, startServer(t, nil))
	k, _ := openCheckpoints(t, c)
	older, newer := testCheckpoint(), testCheckpoint()
	newer.Position.Index = 99
	data, err := older.encode(k.writer)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := k.kv.Update(testContext(t), "app.prod", data, 0); err != nil {
		t.Fatal(err)
	}
	if err := k.Save(testContext(t), slotlock.None, newer); err != nil {
		t.Fatal(err)
	}
	if _, got := openCheckpoints(t, c); got.Position.Index != 99 {
		t.Fatalf("the entry is %+v", got)
	}
}

// A known checkpoint disappears or gets older only if it was deleted or restored.
func TestDeletedOrOlderCheckpointIsLost(t *testing.T) {
	older := testCheckpoint()
	older.Confirmable--
	for _, tc := range []struct {
		name string
		do   func(ctx context.Context, c *Conn, kv jetstream.KeyValue) error
		want string
	}{
		{"key deleted", func(ctx context.Context, _ *Conn, kv jetstream.KeyValue) error { return kv.Delete(ctx, "app.prod") }, "was deleted"},
		{"key purged", func(ctx context.Context, _ *Conn, kv jetstream.KeyValue) error { return kv.Purge(ctx, "app.prod") }, "was deleted"},
		{"bucket deleted", func(ctx context.Context, c *Conn, _ jetstream.KeyValue) error {
			return c.js.DeleteKeyValue(ctx, Bucket)
		}, "bucket tidegate was deleted"},
		{"bucket recreated", func(ctx context.Context, c *Conn, _ jetstream.KeyValue) error {
			_ = c.js.DeleteKeyValue(ctx, Bucket)
			_, err := c.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: Bucket})
			return err
		}, "was deleted"},
		{"older entry put", func(ctx context.Context, _ *Conn, kv jetstream.KeyValue) error {
			data, _ := older.encode("another")
			_, err := kv.Put(ctx, "app.prod", data)
			return err
		}, "reset to an older state"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel() // each loss is checked again after secondCheck
			c := connect(t, startServer(t, nil))
			k, _ := openCheckpoints(t, c)
			if err := k.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
				t.Fatal(err)
			}
			if err := k.Verify(testContext(t)); err != nil {
				t.Fatal(err)
			}
			if err := tc.do(testContext(t), c, k.kv); err != nil {
				t.Fatal(err)
			}
			for _, step := range []struct {
				name string
				err  error
			}{
				{"verify", k.Verify(testContext(t))},
				{"save", k.Save(testContext(t), slotlock.None, testCheckpoint())},
				{"load", func() error { _, err := k.Load(testContext(t), "app.prod"); return err }()},
			} {
				var lost *LostCheckpointError
				if !errors.As(step.err, &lost) || !strings.Contains(step.err.Error(), tc.want) || !strings.Contains(step.err.Error(), "16/B374D900") {
					t.Errorf("%s: %v", step.name, step.err)
				}
				if class, _ := Classify(step.err); class != Fatal {
					t.Errorf("%s: class %v", step.name, class)
				}
			}
		})
	}
}

// refuseFirstRequest sends c's JetStream requests through a proxy that answers the first one with refusal, and forwards all others.
func refuseFirstRequest(t *testing.T, c *Conn, refusal string) {
	t.Helper()
	var requests atomic.Int32
	sub, err := c.nc.Subscribe("PROXY.>", func(m *nats.Msg) {
		if requests.Add(1) == 1 {
			_ = m.Respond([]byte(`{"error":` + refusal + `}`))
			return
		}
		answer := nats.NewMsg("$JS.API." + strings.TrimPrefix(m.Subject, "PROXY."))
		answer.Data, answer.Reply = m.Data, m.Reply
		_ = c.nc.PublishMsg(answer)
	})
	if err != nil {
		t.Fatal(err)
	}
	c.prefix = "PROXY."
	t.Cleanup(func() {
		_ = sub.Unsubscribe()
		if requests.Load() < 2 {
			t.Errorf("the proxy received %d requests, want at least 2", requests.Load())
		}
	})
}

// A leader that was just elected, or has just been replaced, may answer from an older state.
func TestLossSeenOnlyOnceIsIgnored(t *testing.T) {
	for answer, refusal := range map[string]string{
		"no entry":  `{"code":404,"err_code":10037,"description":"no message found"}`,
		"no stream": `{"code":404,"err_code":10059,"description":"stream not found"}`,
	} {
		t.Run("load/"+answer, func(t *testing.T) {
			t.Parallel()
			c := connect(t, startServer(t, nil))
			k, _ := openCheckpoints(t, c)
			if err := k.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
				t.Fatal(err)
			}
			refuseFirstRequest(t, c, refusal)
			cp, err := k.Load(testContext(t), "app.prod")
			if err != nil || !reflect.DeepEqual(cp, testCheckpoint()) {
				t.Fatalf("got %+v, %v", cp, err)
			}
			if err := k.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
				t.Fatal(err)
			}
		})
		t.Run("save/"+answer, func(t *testing.T) {
			t.Parallel()
			c := connect(t, startServer(t, nil))
			k, _ := openCheckpoints(t, c)
			if err := k.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
				t.Fatal(err)
			}
			data, err := testCheckpoint().encode(k.writer)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := k.kv.Put(testContext(t), "app.prod", data); err != nil { // an earlier write of this process, applied late
				t.Fatal(err)
			}
			refuseFirstRequest(t, c, refusal)
			if err := k.Save(testContext(t), slotlock.None, testCheckpoint()); err != nil {
				t.Fatal(err)
			}
		})
	}
	t.Run("stream", func(t *testing.T) {
		c := connect(t, startServer(t, nil))
		ensure(t, c, StreamConfig{Name: "S", Create: true}, "x.*")
		for name, read := range map[string]func() error{
			"ensure": func() error {
				_, err := c.EnsureStream(testContext(t), StreamConfig{Name: "S"}, []string{"x.*"}, true)
				return err
			},
			"open": func() error { _, err := c.OpenStream(testContext(t), "S", []string{"x.*"}); return err },
		} {
			t.Run(name, func(t *testing.T) {
				refuseFirstRequest(t, c, `{"code":404,"err_code":10059,"description":"stream not found"}`)
				if err := read(); err != nil {
					t.Fatal(err)
				}
			})
		}
	})
}

func TestSourceNamesThatAreInvalidKeysAreRefused(t *testing.T) {
	for _, name := range []string{"", ".a", "a.", "a..b", "a b", "a/b", "a>", "é"} {
		if checkSource(name) == nil {
			t.Errorf("%q is accepted", name)
		}
	}
	for _, name := range []string{"a", "app.prod", "A-b_9"} {
		if err := checkSource(name); err != nil {
			t.Error(err)
		}
	}
}

func TestInvalidCheckpointIsAnError(t *testing.T) {
	for _, data := range []string{
		``, `{`, `{"version":2}`, `{"version":2,"confirmable":"x"}`,
		`{"version":2,"confirmable":"0/0","w":"1-2-3"}`, `{"version":4,"confirmable":"0/0"}`,
	} {
		if cp, _, err := decodeCheckpoint([]byte(data)); err == nil {
			t.Errorf("%q is %+v", data, cp)
		}
	}
}

func TestWhenACheckpointHasMovedBack(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Checkpoint)
		want   bool
	}{
		"unchanged":              {func(*Checkpoint) {}, false},
		"an earlier row":         {func(cp *Checkpoint) { cp.Position.Index-- }, true},
		"an earlier LSN":         {func(cp *Checkpoint) { cp.Confirmable-- }, true},
		"from before a recovery": {func(cp *Checkpoint) { cp.AcceptedAt = time.Time{} }, true},
		"set back by a recovery": {func(cp *Checkpoint) { cp.AcceptedAt, cp.Confirmable = cp.WrittenAt, 0 }, false},
	} {
		cp := testCheckpoint()
		c.change(cp)
		if got := cp.Behind(testCheckpoint()); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestAMarkOrAFingerprintShowsThatAStreamHadMessages(t *testing.T) {
	cp := &Checkpoint{Streams: map[string]Mark{"marked": {Seq: 1}, "empty": {}}, Fingerprints: map[string]Fingerprint{"checked": {Seq: 1}}}
	for stream, want := range map[string]bool{"marked": true, "checked": true, "empty": false} {
		if got := cp.Records(stream); got != want {
			t.Errorf("%s: got %t", stream, got)
		}
	}
}

func TestTheCheckpointOfASlotIsFoundAmongOthers(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	k, _ := openCheckpoints(t, c)
	must(k.kv.Put(ctx, "damaged", []byte("{")))
	for i, other := range []Identity{{"2", 1, "app", "s"}, {"1", 2, "app", "s"}, {"1", 1, "app", "t"}, {"1", 1, "renamed", "s"}} {
		cp := &Checkpoint{Source: strings.Repeat("s", i+1), Identity: other}
		must(k.kv.Put(ctx, cp.Source, must(cp.encode("writer"))))
	}

	if cp := must(c.CheckpointOf(ctx, Identity{"1", 1, "app", "s"})); cp == nil || cp.Identity.Database != "renamed" {
		t.Errorf("found %+v", cp)
	}
}

func TestAnEmptyOrForeignEntryIsNoFirstStart(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	k, _ := openCheckpoints(t, c)
	for key, data := range map[string][]byte{"empty": nil, "copied": must(testCheckpoint().encode("writer"))} {
		must(k.kv.Put(ctx, key, data))
		if cp, err := c.ReadCheckpoint(ctx, key); !errors.As(err, new(*CheckpointError)) {
			t.Errorf("%s: got %+v, %v", key, cp, err)
		}
	}
}

type lostLock struct{}

func (lostLock) Check(context.Context) error { return slotlock.ErrLost }

func TestAProcessThatHasLostTheStartLockWritesNoCheckpoint(t *testing.T) {
	c := connect(t, startServer(t, nil))
	k, _ := openCheckpoints(t, c)
	if err := k.Save(testContext(t), lostLock{}, testCheckpoint()); !errors.Is(err, slotlock.ErrLost) {
		t.Errorf("the write ends with %v", err)
	}
	if _, stored := openCheckpoints(t, c); stored != nil {
		t.Errorf("%+v is stored", stored)
	}
}
