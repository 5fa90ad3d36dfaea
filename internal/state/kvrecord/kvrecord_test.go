package kvrecord_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

type part struct {
	ID string `json:"id"`
}

type value struct {
	Name  string          `json:"name"`
	Count uint64          `json:"count,omitempty"`
	At    time.Time       `json:"at,omitzero"`
	Of    part            `json:"of,omitzero"`
	Parts map[string]part `json:"parts,omitempty"`
}

var record = kvrecord.Record[value]{Key: "answer.app.test", Holds: "the record of a test", Step: "replace it"}

// bucket is the bucket of parked rows, for the program and for an operator.
type bucket struct {
	t    *testing.T
	conn *publish.Conn
	kv   jetstream.KeyValue
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T) *publish.Conn {
	t.Helper()
	t.Parallel()
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func newBucket(t *testing.T) bucket {
	t.Helper()
	conn := connect(t)
	_, err := conn.EnsureParkedBucket(t.Context(), 1, false, "answer.app")
	must(t, err)
	kv, err := conn.JetStream().KeyValue(t.Context(), publish.ParkedBucket)
	must(t, err)
	return bucket{t, conn, kv}
}

func (b bucket) put(data string) uint64 {
	b.t.Helper()
	revision, err := b.kv.PutString(b.t.Context(), record.Key, data)
	must(b.t, err)
	return revision
}

func (b bucket) stored() string {
	b.t.Helper()
	m, err := b.conn.Get(b.t.Context(), record.Key)
	must(b.t, err)
	return string(m.Data)
}

func TestDamagedValueIsAnErrorAndStays(t *testing.T) {
	b := newBucket(t)
	for _, data := range []string{"garbage", "\xff\x00", `{"name":"a","cou`, `{"name":"a"}}`, `{"name":7}`, `{"name":"a","at":"noon"}`, `[]`, `7`, `"a"`, "", " ", "null", " null\n", `{}`, `{"other":1}`} {
		revision := b.put(data)
		got, version, err := record.Read(t.Context(), b.conn)
		if kvrecord.Damage(err) == nil {
			t.Errorf("%q is read as %+v: %v", data, got, err)
			continue
		}
		if got.Name != "" || version.Revision != revision || exitcode.Code(err) != exitcode.NATS || !strings.HasPrefix(exitcode.Hint(err), record.Step) {
			t.Errorf("%q: value %+v, revision %d of %d, exit code %d, hint %q", data, got, version.Revision, revision, exitcode.Code(err), exitcode.Hint(err))
		}
		for _, name := range []string{publish.ParkedBucket, record.Key, record.Holds} {
			if !strings.Contains(err.Error(), name) {
				t.Errorf("the error does not name %s: %v", name, err)
			}
		}
		err = record.Change(t.Context(), slotlock.None, b.conn, func(value) value { return value{Name: "new"} })
		if kvrecord.Damage(err) == nil || b.stored() != data {
			t.Errorf("a change has turned %q into %q: %v", data, b.stored(), err)
		}
		_, err = record.Write(t.Context(), slotlock.None, b.conn, value{Name: "new"}, version)
		if b.stored() != `{"name":"new"}` {
			t.Errorf("a write has turned %q into %q: %v", data, b.stored(), err)
		}
	}
}

func TestRecordIsAbsentWithoutItsBucket(t *testing.T) {
	if got, version, err := record.Read(t.Context(), connect(t)); got.Name != "" || version.Revision != 0 || err != nil {
		t.Errorf("read %+v at %+v: %v", got, version, err)
	}
}

func TestDeletedRecordIsAbsentAndCanBeWritten(t *testing.T) {
	b := newBucket(t)
	for name, remove := range map[string]func() error{
		"deleted": func() error { return b.kv.Delete(t.Context(), record.Key) },
		"purged":  func() error { return b.kv.Purge(t.Context(), record.Key) },
	} {
		b.put(`{"name":"old","newer":1}`)
		must(t, remove())
		must(t, record.Change(t.Context(), slotlock.None, b.conn, func(v value) value { return value{Name: v.Name + "new"} }))
		if b.stored() != `{"name":"new"}` {
			t.Errorf("%s: stored %s", name, b.stored())
		}
	}
}

func TestZeroValuesThatReleasesWriteAreNotDamaged(t *testing.T) {
	b := newBucket(t)
	empty, blank := record, record
	empty.ZeroIsEmpty, blank.MayBeBlank = true, true
	for data, r := range map[string]kvrecord.Record[value]{`{"name":""}`: record, "": empty, "{}": blank} {
		b.put(data)
		if _, _, err := r.Read(t.Context(), b.conn); err != nil {
			t.Errorf("%q: %v", data, err)
		}
	}
	b.put("null")
	if _, _, err := (kvrecord.Record[map[string]part]{Key: record.Key}).Read(t.Context(), b.conn); err != nil {
		t.Errorf("a nil map: %v", err)
	}
	for _, r := range []kvrecord.Record[value]{empty, blank} {
		if _, _, err := r.Read(t.Context(), b.conn); kvrecord.Damage(err) == nil {
			t.Errorf("null is no damage to %+v: %v", r, err)
		}
	}
	b.put(`{"name":"a"}`)
	must(t, empty.Change(t.Context(), slotlock.None, b.conn, func(value) value { return value{} }))
	if b.stored() != "" {
		t.Errorf("the zero value is stored as %s", b.stored())
	}
}

func TestWriteKeepsUnknownFields(t *testing.T) {
	b := newBucket(t)
	for _, c := range []struct {
		name, stored string
		next         value
		want         string
	}{
		{"none", `{"name":"a","count":1}`, value{Name: "b", Count: 2}, `{"name":"b","count":2}`},
		{"at the top", `{"name":"a","newer":[1,{"x":null}]}`, value{Name: "b"}, `{"name":"b","newer":[1,{"x":null}]}`},
		{"a large number", `{"name":"a","newer":18446744073709551615}`, value{Name: "b"}, `{"name":"b","newer":18446744073709551615}`},
		{"beside a cleared field", `{"name":"a","count":1,"at":"2026-01-01T00:00:00Z","newer":1}`, value{Name: "a"}, `{"name":"a","newer":1}`},
		{"beside a cleared field in another case", `{"name":"a","Count":1,"newer":1}`, value{Name: "a"}, `{"name":"a","newer":1}`},
		{"beside a field that was stored as zero", `{"name":"a","count":0,"newer":1}`, value{Name: "a", Count: 3}, `{"count":3,"name":"a","newer":1}`},
		{"nested", `{"name":"a","of":{"id":"x","newer":1}}`, value{Name: "a", Of: part{"y"}}, `{"name":"a","of":{"id":"y","newer":1}}`},
		{"in a cleared field", `{"name":"a","of":{"id":"x","newer":1}}`, value{Name: "a"}, `{"name":"a"}`},
		{
			"in a map",
			`{"name":"a","parts":{"k":{"id":"x","newer":1},"K":{"id":"x","newer":2},"gone":{"id":"x","newer":3}}}`,
			value{Name: "a", Parts: map[string]part{"k": {"y"}}},
			`{"name":"a","parts":{"k":{"id":"y","newer":1}}}`,
		},
		{
			"beside bytes that are not UTF-8",
			`{"name":"a","newer":"\u0000xfe","parts":{"\u0000xfd":{"id":"x","newer":1}}}`,
			value{Name: "\xff", Parts: map[string]part{"\xfd": {"y"}}},
			`{"name":"\u0000xff","newer":"\u0000xfe","parts":{"\u0000xfd":{"id":"y","newer":1}}}`,
		},
	} {
		b.put(c.stored)
		_, version, err := record.Read(t.Context(), b.conn)
		must(t, err)
		for range 2 { // a poller writes again without a read
			version, err = record.Write(t.Context(), slotlock.None, b.conn, c.next, version)
			if err != nil || b.stored() != c.want {
				t.Errorf("%s: stored %s (%v), want %s", c.name, b.stored(), err, c.want)
			}
		}
	}
}

func TestWriteOverAnOlderVersionIsRefused(t *testing.T) {
	b := newBucket(t)
	b.put(`{"name":"a"}`)
	_, old, err := record.Read(t.Context(), b.conn)
	must(t, err)
	b.put(`{"name":"b"}`)
	for _, version := range []kvrecord.Version{old, {}} {
		if _, err := record.Write(t.Context(), slotlock.None, b.conn, value{Name: "c"}, version); !errors.Is(err, publish.ErrChanged) || b.stored() != `{"name":"b"}` {
			t.Errorf("over revision %d: stored %s: %v", version.Revision, b.stored(), err)
		}
	}
}

func TestChangeBeginsAgainAfterAnotherWrite(t *testing.T) {
	b := newBucket(t)
	b.put(`{"name":"a"}`)
	must(t, record.Change(t.Context(), slotlock.None, b.conn, func(v value) value {
		if v.Name == "a" {
			b.put(`{"name":"b","newer":1}`)
		}
		v.Count++
		return v
	}))
	if b.stored() != `{"count":1,"name":"b","newer":1}` {
		t.Errorf("stored %s", b.stored())
	}
}

func TestChangeToTheSameValueWritesNothing(t *testing.T) {
	b := newBucket(t)
	revision := b.put(`{"name":"a","newer":1}`)
	must(t, record.Change(t.Context(), slotlock.None, b.conn, func(v value) value { return v }))
	if _, version, err := record.Read(t.Context(), b.conn); version.Revision != revision {
		t.Errorf("the revision is %d, want %d: %v", version.Revision, revision, err)
	}
}
