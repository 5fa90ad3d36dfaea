package parking

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestLongAggregateHasAShortKeyAndItsStoredHash(t *testing.T) {
	for _, size := range [][2]int{{0, 0}, {1, 31}, {1, 1023}, {1, 1024}, {1025, 0}, {1025, 32}, {5, 1 << 20}} {
		typ, id := bytes.Repeat([]byte("t"), size[0]), bytes.Repeat([]byte("i"), size[1])
		stored := sha256.Sum256(append(append(binary.AppendUvarint([]byte("\x03a.b"), uint64(len(typ))), typ...), id...))
		key := event.AggregateKey([]byte("x"), "a.b", typ, id)[1:]
		if got, want := AggregateOf(key), hex.EncodeToString(stored[:16]); got != want || len(key) > 1100 {
			t.Errorf("type and id of %v bytes: the key has %d bytes and the hash %s, want %s", size, len(key), got, want)
		}
	}
}

func TestNameOfARowFromItsTableStays(t *testing.T) {
	if got, want := NameOf("a.b", []byte("7@1"), "run", event.Position{}), "t"+hash("a.b\x007@1\x00run"); got != want {
		t.Errorf("name %s, want %s", got, want)
	}
}

func TestParkedRowKeepsNoLongValue(t *testing.T) {
	long := bytes.Repeat([]byte("a"), 1<<20)
	var r Row
	r.Describe(&event.Event{ID: long, Key: long, AggregateType: long, AggregateID: long, EventType: long})
	if kept := len(r.ID + r.Key + r.AggregateType + r.AggregateID + r.EventType); kept > 2000 || r.Key != "" || !r.HasAggregateID(string(long)) {
		t.Errorf("the row keeps %d bytes: %.400v", kept, r)
	}
}
