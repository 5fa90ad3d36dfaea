package tablecopy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// unseen is the first transaction that the chunk of twoRows does not see.
const unseen = 100

func twoRows() *catalog.Chunk {
	return &catalog.Chunk{Xmax: unseen, Rows: []decoder.Tuple{tuple("a", row{1, 1}), tuple("b", row{2, 0})}, TooLarge: map[int]error{1: &changes.TooLargeError{}}}
}

func openWindow() *window {
	w := &window{shape: &changes.Shape{Key: []int{0}}}
	w.open()
	return w
}

func changeOf(action changes.Action, key string, r row) *changes.Change {
	return &changes.Change{Action: action, Key: []byte(key), New: tuple(key, r)}
}

// show passes a change to a window, and then overwrites its buffers, as the receiver does with the next change.
func show(w *window, xid uint32, c *changes.Change) {
	w.changed(xid, c)
	clear(c.Key)
	for _, v := range c.New {
		clear(v.Data)
	}
	clear(c.New)
}

// copyWith describes what is published of twoRows if a change arrives during their reading, or after it.
func copyWith(c *changes.Change, early bool) string {
	w := openWindow()
	if early {
		show(w, unseen, c)
	}
	w.hold(twoRows())
	if !early {
		show(w, unseen, c)
	}

	held, sent := w.take()
	if !sent {
		return "read again"
	}
	var rows []string
	for _, c := range held {
		rows = append(rows, fmt.Sprintf("%s=%.9s,%.9s", c.Key, c.New[1].Data, c.New[2].Data))
		if c.TooLarge != nil {
			rows = append(rows, "(parked)")
		}
	}
	return strings.Join(rows, " ")
}

func TestLargeRowsAndChangesLeaveNoOutdatedRowInAChunk(t *testing.T) {
	for _, early := range []bool{true, false} {
		parked := changeOf(changes.Changed, "a", row{3, 0})
		parked.TooLarge = &changes.TooLargeError{}
		huge := changeOf(changes.Changed, "a", row{3, 3})
		huge.New[2].Data = make([]byte, maxWindowBytes+2)

		for want, c := range map[string]*changes.Change{
			"a=3,1 b=2, (parked)": changeOf(changes.Changed, "a", row{3, 0}),
			"a=1,1 b=3, (parked)": changeOf(changes.Changed, "b", row{3, 0}),
			"a=1,1 b=3,4":         changeOf(changes.Changed, "b", row{3, 4}),
			"b=2, (parked)":       parked,
			"read again":          huge,
			"":                    {Action: changes.Truncated},
		} {
			if got := copyWith(c, early); got != want {
				t.Errorf("early %t: got %q, want %q", early, got, want)
			}
		}
	}
}

func TestChunkOfARewrittenTableIsReadAgain(t *testing.T) {
	if ok, err := openWindow().hold(&catalog.Chunk{Rewritten: true}); ok || err != nil {
		t.Errorf("got %t, %v", ok, err)
	}
}

func TestCopyFailsOnlyIfItHasForgottenTransactions(t *testing.T) {
	w := openWindow()
	var xid uint32
	readAfter := func(count int, step uint32) error {
		w.take()
		for range count {
			xid += step
			w.changed(xid, &changes.Change{})
		}
		w.open()
		_, err := w.hold(&catalog.Chunk{Xmax: uint64(xid) + 1})
		return err
	}

	if err := readAfter(maxStreamed+1, 1); !errors.Is(err, errForgotten) {
		t.Errorf("after too many transactions: %v", err)
	}
	w.reset()
	if err := readAfter(maxStreamed-1, 1); err != nil {
		t.Errorf("in the next attempt: %v", err)
	}
	if err := readAfter(maxStreamed+1, 0); err != nil {
		t.Errorf("after one large transaction: %v", err)
	}
}
