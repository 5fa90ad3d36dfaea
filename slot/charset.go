package slot

import (
	"context"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// keptText is the size in bytes above which the buffer for converted values is not reused.
const keptText = 1 << 20

// readUnconverted has the server send its own encoding, if it could fail to convert a value. The slot could never pass that row.
func (s *Stream) readUnconverted(ctx context.Context) error {
	s.charset = charset.Of(s.pg)
	if s.charset == nil {
		return nil
	}
	return pgsession.Set(ctx, s.pg, pgsession.Setting{Name: "client_encoding", Value: s.charset.Name})
}

// decode decodes a message into s.msg, with its texts in UTF-8. s.msg is valid until the next call, and may share memory with data. The
// caller must store a new Relation in s.tables.
func (s *Stream) decode(data []byte) error {
	m := &s.msg
	if err := s.dec.Decode(data, m); err != nil || s.charset == nil {
		return err
	}

	s.text = s.text[:0]
	if cap(s.text) > keptText {
		s.text = nil
	}

	switch m.Kind {
	case decoder.KindInsert, decoder.KindUpdate, decoder.KindDelete:
		s.convert(&s.text, m.New)
		if m.OldKind != decoder.OldNone {
			s.convert(&s.text, m.Old)
		}
	case decoder.KindRelation:
		// The decoder returns the same Relation for a repeated description. Its names must not be converted twice.
		if r := m.Relation; r != s.tables[r.OID] {
			r.Namespace = s.charset.String(r.Namespace)
			r.Name = s.charset.String(r.Name)
			for i := range r.Columns {
				r.Columns[i].Name = s.charset.String(r.Columns[i].Name)
			}
		}
	case decoder.KindType:
		m.Type.Namespace = s.charset.Decode(&s.text, m.Type.Namespace)
		m.Type.Name = s.charset.Decode(&s.text, m.Type.Name)
	case decoder.KindOrigin:
		m.Origin.Name = s.charset.Decode(&s.text, m.Origin.Name)
	case decoder.KindLogical:
		m.Logical.Prefix = s.charset.Decode(&s.text, m.Logical.Prefix)
	}
	return nil
}

func (s *Stream) convert(buffer *[]byte, row decoder.Tuple) {
	for i, v := range row {
		if v.Kind == decoder.ValueText && s.charset != nil {
			row[i].Data = s.charset.Decode(buffer, v.Data)
		}
	}
}
