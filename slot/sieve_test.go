package slot

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

// partLog wants the second and third of three columns. The third is the key.
type partLog struct {
	counter
	seen []string
}

func (p *partLog) Wanted(*TooLargeError) (columns, key []int) { return []int{1, 2}, []int{2} }

func (p *partLog) HandlePart(m *decoder.Message, _ *TooLargeError, complete bool) error {
	text := fmt.Append(nil, m.Kind, complete)
	for _, v := range slices.Concat(m.Old, m.New) {
		text = fmt.Appendf(text, " %c%s", v.Kind, v.Data)
	}
	p.seen = append(p.seen, string(text))
	return nil
}

func TestOversizedChangesKeepTheirWantedColumnsHoweverTheyArrive(t *testing.T) {
	const oid, three, text, one = uint32(9), uint16(3), uint32(25), uint32(1)
	var w wal
	large := strings.Repeat("x", 300<<10)
	size := uint32(len(large))
	w.put(0, "R", oid, "public\x00t\x00f", three, "\x01a\x00", text, one, "\x01b\x00", text, one, "\x01id\x00", text, one)
	w.put(1, "U", oid, "O", three, "t", size, large, "n", "t", one, "1", "N", three, "u", "t", one, "B", "t", uint32(0))
	w.put(2, "D", oid, "O", three, "n", "t", size, large, "t", one, "2")
	w.put(3, "D", oid, "K", three, "t", uint32(2000), large[:2000], "t", uint32(0), "t", one, "3")
	w.relation()
	w.transaction(0x1000, 1)
	want := []string{"update true u n t1 u tB t", "delete false n u t2", "delete true u t t3"}
	for _, src := range []io.Reader{bytes.NewReader(w.Bytes()), iotest.OneByteReader(bytes.NewReader(w.Bytes()))} {
		s, h := offline(t), &partLog{}
		s.cfg.MaxRow, s.frames = 1024, wire.NewReader(1024)
		if err := s.replay(src, h); err != nil || !slices.Equal(h.seen, want) || h.rows != 1 {
			t.Errorf("got %.100q, %d later rows and error %v; want %q and 1", h.seen, h.rows, err, want)
		}
	}
}

func TestWhichValuesTheSieveKeeps(t *testing.T) {
	const room = 10
	first := []int{0}
	for _, c := range []struct {
		name             string
		wanted, key      []int
		size             int
		keep, incomplete bool
	}{
		{name: "a wanted value that fits is kept", wanted: first, size: room, keep: true},
		{name: "a wanted value that does not fit leaves the row incomplete", wanted: first, size: room + 1, incomplete: true},
		{name: "an unwanted value is not missed", size: 1},
		{name: "a value of the key is kept at any size", key: first, size: room + 1, keep: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := sieve{wanted: c.wanted, key: c.key, room: room}
			v.beginValue(c.size)
			if v.keep != c.keep || v.incomplete != c.incomplete {
				t.Errorf("keep %t, incomplete %t; want %t, %t", v.keep, v.incomplete, c.keep, c.incomplete)
			}
		})
	}
}

func TestTheOldAndTheNewRowEachHaveRoomForMaxRow(t *testing.T) {
	const value = "t\x00\x00\x00\x06abcdef"
	for rows, incomplete := range map[string]bool{
		"O\x00\x02" + value + "nN\x00\x02n" + value: false,
		"O\x00\x02" + value + value + "N\x00\x02nn": true,
		"N\x00\x03" + value + value + value:         true,
	} {
		v := sieve{row: &TooLargeError{Max: 10}, wanted: []int{0, 1}}
		v.write([]byte(rows))
		if v.incomplete != incomplete {
			t.Errorf("%q: incomplete is %v", rows, v.incomplete)
		}
	}
}
