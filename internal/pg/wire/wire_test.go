package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

// message returns a protocol message as it is sent.
func message(kind byte, body []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(4+len(body))), body...)
}

// pattern returns a body in which every byte depends on its offset and on seed.
func pattern(seed, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i*7 + i>>8 + seed)
	}
	return b
}

// eachFrame reads src to its end, and passes every frame to handle.
func eachFrame(f *Reader, src io.Reader, handle func(Message)) error {
	for {
		m, ok, err := f.Next()
		switch {
		case err != nil:
			return err
		case ok:
			handle(m)
			continue
		}
		if _, err := f.Fill(src); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// ragged splits the data of src into reads of uneven length.
type ragged struct {
	src  io.Reader
	size func() int
}

func (r ragged) Read(p []byte) (int, error) { return r.src.Read(p[:min(len(p), max(1, r.size()))]) }

func TestFramesDoNotDependOnReadSizes(t *testing.T) {
	const limit = 700_000
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.OneOf(rapid.IntRange(0, 300), rapid.IntRange(0, limit), rapid.IntRange(limit+1, 3*limit)), 1, 12).Draw(t, "sizes")
		var wire []byte
		for i, size := range sizes {
			wire = append(wire, message('d', pattern(i, size))...)
		}
		reads := rapid.SliceOfN(rapid.IntRange(1, 300_000), 1, 8).Draw(t, "reads")
		n := 0
		src := ragged{bytes.NewReader(wire), func() int { n++; return reads[n%len(reads)] }}
		got := 0
		f := NewReader(limit)
		err := eachFrame(f, src, func(m Message) {
			want := pattern(got, sizes[got])
			if m.Kind != 'd' || m.Size != len(want) || m.Cut != (len(want) > limit) {
				t.Fatalf("message %d: type %q, %d bytes, cut %v; want %d", got, m.Kind, m.Size, m.Cut, len(want))
			}
			if m.Cut {
				want = want[:prefixLen]
			}
			if !bytes.Equal(m.Body, want) {
				t.Fatalf("message %d: body differs", got)
			}
			got++
		})
		if err != nil || got != len(sizes) {
			t.Fatalf("%d of %d messages, %v", got, len(sizes), err)
		}
		if most := headerLen + limit + minRead; len(f.buf) > max(most, baseBuffer) {
			t.Fatalf("the buffer grew to %d bytes, a message needs %d", len(f.buf), most)
		}
	})
}

func TestFramesSurviveReadsOfOneByte(t *testing.T) {
	wire := append(message('d', pattern(1, 50)), message('N', pattern(2, 3))...)
	var got []string
	err := eachFrame(NewReader(20), iotest.OneByteReader(bytes.NewReader(wire)), func(m Message) {
		got = append(got, fmt.Sprintf("%c %d %v", m.Kind, len(m.Body), m.Cut))
	})
	if want := "[d 50 true N 3 false]"; err != nil || fmt.Sprint(got) != want {
		t.Fatalf("got %v, %v, want %s", got, err, want)
	}
}

func TestInvalidLengthsAreMalformed(t *testing.T) {
	for name, head := range map[string][]byte{
		"shorter than its header": {'d', 0, 0, 0, 3},
		"negative":                {'d', 0xff, 0xff, 0xff, 0xff},
		"huge control message":    {'E', 0x7f, 0xff, 0xff, 0xff},
		"text instead of data":    []byte("HTTP/1.1 400 Bad Request"),
	} {
		err := eachFrame(NewReader(1<<20), bytes.NewReader(head), func(Message) {})
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v, want ErrMalformed", name, err)
		}
	}
}

func TestBufferShrinksAfterALargeMessage(t *testing.T) {
	f := NewReader(4 << 20)
	src := bytes.NewReader(append(message('d', pattern(1, 3<<20)), message('d', pattern(2, 100))...))
	if err := eachFrame(f, src, func(Message) {}); err != nil {
		t.Fatal(err)
	}
	if len(f.buf) < 3<<20 {
		t.Fatalf("the buffer has %d bytes", len(f.buf))
	}
	f.Shrink() // keeps the buffer: a large message has arrived since the last call
	if len(f.buf) == baseBuffer {
		t.Fatal("the buffer shrank although it was just needed")
	}
	f.Shrink()
	if len(f.buf) != baseBuffer {
		t.Fatalf("the buffer still has %d bytes", len(f.buf))
	}
	got := 0
	err := eachFrame(f, bytes.NewReader(message('d', pattern(3, 100))), func(m Message) {
		got++
		if !bytes.Equal(m.Body, pattern(3, 100)) {
			t.Error("body differs after shrinking")
		}
	})
	if err != nil || got != 1 {
		t.Fatalf("%d messages, %v", got, err)
	}
}

func TestShrinkingKeepsUnreadBytes(t *testing.T) {
	f := NewReader(4 << 20)
	whole := message('d', pattern(2, 1000))
	src := bytes.NewReader(append(message('d', pattern(1, 3<<20)), whole[:500]...))
	if err := eachFrame(f, src, func(Message) {}); err != nil {
		t.Fatal(err)
	}
	f.Shrink()
	f.Shrink()
	got := 0
	err := eachFrame(f, bytes.NewReader(whole[500:]), func(m Message) {
		got++
		if !bytes.Equal(m.Body, pattern(2, 1000)) {
			t.Error("body differs")
		}
	})
	if len(f.buf) != baseBuffer || err != nil || got != 1 {
		t.Fatalf("buffer %d bytes, %d messages, %v", len(f.buf), got, err)
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(append(message('d', pattern(1, 90)), message('d', []byte{'k', 0})...), 7)
	f.Add(append(message('w', nil), 'd', 0x7f, 0xff, 0xff, 0xff, 1, 2), 1)
	f.Fuzz(func(t *testing.T, wire []byte, read int) {
		fs := NewReader(64)
		_ = eachFrame(fs, ragged{bytes.NewReader(wire), func() int { return read }}, func(m Message) {
			_, _, _ = XLogData(m.Body)
			_, _, _ = Keepalive(m.Body)
			if len(m.Body) > m.Size {
				t.Fatalf("body of %d bytes in a message of %d", len(m.Body), m.Size)
			}
		})
		if len(fs.buf) > headerLen+maxControl+minRead {
			t.Fatalf("the buffer grew to %d bytes", len(fs.buf))
		}
	})
}
