package pgjson

import (
	"bytes"
	"cmp"
)

// scanner reads the text of an array, a composite or an hstore.
type scanner struct {
	rest     []byte
	unquoted []byte // reused
	bad      bool

	measures bool // values are not appended, but counted in omitted
	omitted  int  // bytes
}

// put appends a value within the text.
func (s *scanner) put(dst []byte, t Type, text []byte) []byte {
	if s.measures {
		s.omitted += t.Size(text)
		return dst
	}
	return t.Append(dst, text)
}

// appendNested appends the whole text, which is of a type that holds other values. It returns false if the text is not of that type.
func (s *scanner) appendNested(dst []byte, t Type) ([]byte, bool) {
	switch t.Kind {
	case Array:
		return s.appendArray(dst, t)
	case Composite:
		return s.appendComposite(dst, t)
	default:
		return s.appendHstore(dst)
	}
}

// skip passes over prefix, if it comes next.
func (s *scanner) skip(prefix string) (found bool) {
	s.rest, found = bytes.CutPrefix(s.rest, []byte(prefix))
	return found
}

func (s *scanner) expect(prefix string) { s.bad = !s.skip(prefix) || s.bad }

func (s *scanner) done() bool { return !s.bad && len(s.rest) == 0 }

// quoted reads a value after its opening quote. Arrays and hstore escape a quote with a backslash, and composites double it.
// The result is valid until the next call. Without a closing quote, it sets s.bad.
func (s *scanner) quoted() []byte {
	s.unquoted = s.unquoted[:0]
	for i := 0; i < len(s.rest); i++ {
		c := s.rest[i]
		escapesNext := i+1 < len(s.rest) && (c == '\\' || c == '"' && s.rest[i+1] == '"')
		if escapesNext {
			i++
		} else if c == '"' {
			s.rest = s.rest[i+1:]
			return s.unquoted
		}
		s.unquoted = append(s.unquoted, s.rest[i])
	}
	s.bad = true
	return nil
}

// appendValue appends the next value. Without quotes, it ends before a character of ends, and the text null means NULL.
func (s *scanner) appendValue(dst []byte, t Type, ends, null string) []byte {
	if s.skip(`"`) {
		return s.put(dst, t, s.quoted())
	}
	text := s.rest
	if n := bytes.IndexAny(text, ends); n >= 0 {
		text = text[:n]
	}
	if s.rest = s.rest[len(text):]; string(text) == null {
		return append(dst, "null"...)
	}
	return s.put(dst, t, text)
}

// maxDimensions is PostgreSQL's limit for arrays.
const maxDimensions = 6

func (s *scanner) appendArray(dst []byte, t Type) ([]byte, bool) {
	if s.skip("[") { // bounds, which JSON does not have
		_, s.rest, _ = bytes.Cut(s.rest, []byte("="))
	}
	if t.Element == nil || !s.skip("{") {
		return nil, false
	}
	dst = s.appendDimension(dst, t, 1)
	return dst, s.done()
}

// appendDimension appends what follows an opening brace.
func (s *scanner) appendDimension(dst []byte, t Type, depth int) []byte {
	delimiter := cmp.Or(t.Delimiter, ",")
	ends := delimiter + "}"
	dst = append(dst, '[')
	for first := true; !s.bad && !s.skip("}"); first = false {
		if !first {
			s.expect(delimiter)
			dst = append(dst, ',')
		}
		if depth < maxDimensions && s.skip("{") {
			dst = s.appendDimension(dst, t, depth+1)
		} else {
			dst = s.appendValue(dst, *t.Element, ends, "NULL")
		}
	}
	return append(dst, ']')
}

func (s *scanner) appendComposite(dst []byte, t Type) ([]byte, bool) {
	s.expect("(")
	dst = append(dst, '{')
	for i, f := range t.Fields {
		if i > 0 {
			s.expect(",")
			dst = append(dst, ',')
		}
		dst = s.appendValue(append(AppendString(dst, []byte(f.Name)), ':'), f.Type, ",)", "")
	}
	s.expect(")")
	return append(dst, '}'), s.done()
}

func (s *scanner) appendHstore(dst []byte) ([]byte, bool) {
	dst = append(dst, '{')
	for first := true; !s.bad && len(s.rest) > 0; first = false {
		if !first {
			s.expect(", ")
			dst = append(dst, ',')
		}
		s.expect(`"`)
		dst = append(s.put(dst, Type{}, s.quoted()), ':')
		s.expect("=>")
		dst = s.appendValue(dst, Type{}, ",", "NULL")
	}
	return append(dst, '}'), s.done()
}
