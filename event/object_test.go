package event

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

func TestTextIsQuotedInPiecesAsAWhole(t *testing.T) {
	for _, across := range []string{"😀", "\u2028", "\x80\x80\x80\x80\x80", "\xf0\x9f\x98", "😀\x80\x80", "<\x01\""} {
		for before := quotedAtOnce - 6; before <= quotedAtOnce; before++ {
			text := strings.Repeat("a", before) + across
			var got []byte
			writeQuoted([]byte(text), func(piece []byte) { got = append(got, piece...) })
			if want, _ := json.Marshal(text); !bytes.Equal(got, want) {
				t.Errorf("%q after %d bytes ends as %q, want %q", across, before, got[before:], want[before:])
			}
		}
	}
}

func TestObjectThatNoServerAcceptsIsNotMade(t *testing.T) {
	b := &Binding{inputs: []input{{}}}
	ev := &Event{inputs: []inputValue{{data: bytes.Repeat([]byte{1}, maxObject/6)}}}
	if value, why := b.object(ev, &reader{inputs: []int{0}}); value != nil || cap(ev.buf) > 0 || !strings.Contains(why, "no NATS server accepts") {
		t.Errorf("%d bytes were allocated, and the reason is %q", cap(ev.buf), why)
	}
}
