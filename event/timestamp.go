package event

import (
	"bytes"
	"time"
)

// parseTimestamp parses a timestamptz or timestamp in PostgreSQL's DateStyle ISO, to the microsecond: "2026-11-30
// 22:53:39.123456+00". It accepts offsets with seconds, years after 9999 and " BC". Without an offset, zoned is false
// and t is in UTC.
func parseTimestamp(text []byte) (t time.Time, zoned, ok bool) {
	text, bc := bytes.CutSuffix(text, []byte(" BC"))
	s := scanner{text: text, ok: true}
	year := s.digits(4, 6)
	month := s.after('-').digits(2, 2)
	day := s.after('-').digits(2, 2)
	hour := s.after(' ').digits(2, 2)
	minute := s.after(':').digits(2, 2)
	second := s.after(':').digits(2, 2)
	micro := s.fraction()
	zoned = len(s.text) > 0
	offset := s.offset()

	if !s.ok || len(s.text) > 0 {
		return time.Time{}, false, false
	}
	if hour > 23 || minute > 59 || second > 59 {
		return time.Time{}, false, false
	}
	if year == 0 || month < 1 || month > 12 {
		return time.Time{}, false, false
	}

	if bc {
		year = 1 - year
	}
	t = time.Date(year, time.Month(month), day, hour, minute, second, micro*1000, time.UTC)
	// time.Date moves a day that the month does not have into a later month. Every month has 28.
	beyondMonth := day > 28 && t.Day() != day
	if day < 1 || beyondMonth {
		return time.Time{}, false, false
	}
	return t.Add(-offset), zoned, true
}

// isInfinite reports whether text is one of the two infinite timestamps.
func isInfinite(text []byte) bool { return string(text) == "infinity" || string(text) == "-infinity" }

// scanner reads fields from the start of text. If one does not match, ok becomes false and stays false.
type scanner struct {
	text []byte
	ok   bool
}

// after reads one byte, which must be b.
func (s *scanner) after(b byte) *scanner {
	if !s.next(b) {
		s.ok = false
	}
	return s
}

// next reads one byte if it is b.
func (s *scanner) next(b byte) bool {
	if len(s.text) == 0 || s.text[0] != b {
		return false
	}
	s.text = s.text[1:]
	return true
}

// digits reads a number with at least least and at most most digits.
func (s *scanner) digits(least, most int) int {
	n, read := 0, 0
	for read < most && read < len(s.text) && s.text[read] >= '0' && s.text[read] <= '9' {
		n = n*10 + int(s.text[read]-'0')
		read++
	}
	if read < least {
		s.ok = false
	}
	s.text = s.text[read:]
	return n
}

// fraction reads an optional fraction of up to six digits, in microseconds.
func (s *scanner) fraction() int {
	if !s.next('.') {
		return 0
	}
	before := len(s.text)
	n := s.digits(1, 6)
	for read := before - len(s.text); read < 6; read++ {
		n *= 10
	}
	return n
}

// offset reads an optional offset: "+00", "-03:30" or "+05:41:16".
func (s *scanner) offset() time.Duration {
	sign := time.Second
	switch {
	case s.next('+'):
	case s.next('-'):
		sign = -sign
	default:
		return 0
	}
	n := s.digits(2, 2) * 3600
	if s.next(':') {
		n += s.digits(2, 2) * 60
		if s.next(':') {
			n += s.digits(2, 2)
		}
	}
	return time.Duration(n) * sign
}
