package slot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

func TestMalformedMessagesEndTheStream(t *testing.T) {
	row := func(data string) []byte { return message('d', []byte("w"+strings.Repeat("\x00", 24)+data)) }
	for name, wire := range map[string][]byte{
		"empty CopyData":         message('d', nil),
		"unknown CopyData":       message('d', []byte("x")),
		"short XLogData":         message('d', []byte("w123")),
		"short keepalive":        message('d', []byte("k123")),
		"unknown message":        message('!', nil),
		"unknown pgoutput":       row("?"),
		"row without a relation": row("I\x00\x00\x00\x01N\x00\x00"),
		"broken error":           message('E', []byte("S")),
		"copy done":              message('c', nil),
	} {
		if err := offline(t).replay(bytes.NewReader(wire), &counter{}); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestNoticeOfASkippedPublicationIsDrift(t *testing.T) {
	notice := func(code, text string) []byte {
		return message('N', []byte("SWARNING\x00VWARNING\x00C"+code+"\x00M"+text+"\x00\x00"))
	}
	s := offline(t)
	if err := s.replay(bytes.NewReader(notice("01000", "anything else")), &counter{}); err != nil {
		t.Fatal(err)
	}
	err := s.replay(bytes.NewReader(notice("55000", `skipped loading publication "p"`)), &counter{})
	var drift *DriftError
	if !errors.As(err, &drift) || drift.Object != "publication p" {
		t.Fatalf("%v", err)
	}

	s.cfg.Changes = "tables"
	err = s.replay(bytes.NewReader(notice("55000", `skipped loading publication "tables"`)), &counter{})
	if !errors.Is(err, ErrChangesAbsent) {
		t.Errorf("without the publication of the tables: %v", err)
	}
}

// TestKeepaliveInsideATransactionIsNotIdle sends a keepalive within a transaction, as PostgreSQL does during a long one.
func TestKeepaliveInsideATransactionIsNotIdle(t *testing.T) {
	keepaliveAt := func(lsn uint64) []byte {
		return message('d', append(binary.BigEndian.AppendUint64([]byte{'k'}, lsn), make([]byte, 9)...))
	}
	var w wal
	w.put(0x10, "B", uint64(0x50), uint64(0), uint32(7))
	w.Write(keepaliveAt(0x40))
	w.put(0x60, "C", byte(0), uint64(0x50), uint64(0x60), uint64(0))
	w.Write(keepaliveAt(0x70))
	h := &idleRecorder{}
	s := offline(t)
	if err := s.replay(&w, h); err != nil {
		t.Fatal(err)
	}
	if len(h.idle) != 1 || h.idle[0] != 0x70 {
		t.Fatalf("idle at %v, want only 0/70", h.idle)
	}
	wantStatus(t, s.pos, 0x70, 1)
}

type idleRecorder struct {
	counter
	idle []decoder.LSN
}

func (i *idleRecorder) Idle(lsn decoder.LSN) { i.idle = append(i.idle, lsn) }

// message returns a protocol message as it is sent.
func message(kind byte, body []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(4+len(body))), body...)
}

func FuzzInsertPrefix(f *testing.F) {
	f.Add([]byte("I\x00\x00\x00\x07N\x00\x01t\x00\x00\x00\x01a"))
	f.Fuzz(func(_ *testing.T, body []byte) { insertPrefix(body) })
}

// Without its relation, it is unknown whether the row belongs to an outbox.
func TestOversizedRowOfAnUnknownRelationIsMalformed(t *testing.T) {
	s := &Stream{pos: &Position{}, tables: map[uint32]*decoder.Relation{}}
	body := append(append([]byte{'w'}, make([]byte, 24)...), "I\x00\x00\x00\x07N\x00\x01"...)
	if err := s.oversize(nil, wire.Message{Kind: 'd', Body: body, Size: 1 << 20}); !errors.Is(err, wire.ErrMalformed) {
		t.Fatal(err)
	}
}
