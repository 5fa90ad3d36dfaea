package jsonpath

import (
	"bytes"
	"io"
)

// maxDepth is the deepest nesting that counts as JSON in a stream, whose memory must stay bounded. PostgreSQL's own limit is far lower.
const maxDepth = 1 << 20

// scanStream returns a scanner that reads from r, without keeping a token whole. An error of the stream looks like its end.
func scanStream(r io.Reader) Scanner { return Scanner{stream: r, buf: make([]byte, 0, 32<<10)} }

// refill replaces the buffer, which must be used up, and returns its first byte, or 0 at the end. It first copies the old bytes to every
// open recording. It leaves a document in memory as it is.
func (s *Scanner) refill() byte {
	if s.stream == nil {
		return 0
	}
	for i := range s.recordings {
		r := &s.recordings[i]
		r.add(s.buf[r.from:])
		r.from = 0
	}
	n, _ := io.ReadAtLeast(s.stream, s.buf[:cap(s.buf)], 1)
	s.buf, s.at = s.buf[:n], 0
	if n == 0 {
		return 0
	}
	return s.buf[0]
}

// recording is a copy of the input since a call of record.
type recording struct {
	// pieces are joined at the end, because a growing slice would leave several times its size as garbage.
	pieces [][]byte
	// from is the first byte of Scanner.buf that they lack.
	from int
	// room is how many more bytes fit. It is negative if the recording was abandoned.
	room int
}

func (r *recording) add(data []byte) {
	r.room -= len(data)
	if r.room < 0 {
		r.pieces = nil
		return
	}
	r.pieces = append(r.pieces, bytes.Clone(data))
}

// record begins to copy up to limit bytes of the input.
func (s *Scanner) record(limit int) {
	s.recordings = append(s.recordings, recording{from: s.at, room: limit})
}

// recorded ends the latest recording.
func (s *Scanner) recorded() (data []byte, fits bool) {
	last := len(s.recordings) - 1
	r := s.recordings[last]
	s.recordings = s.recordings[:last]
	r.add(s.buf[r.from:s.at])
	return bytes.Join(r.pieces, nil), r.room >= 0
}
