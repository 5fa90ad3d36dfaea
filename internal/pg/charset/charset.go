// Package charset converts the text of a database whose encoding has bytes without a Unicode equivalent, such as 0x81 in WIN1252.
// PostgreSQL stores such a byte, but fails any statement or replication stream that has to send it as UTF-8. So rows of such a database
// are read in its own encoding, and converted here. Package stray has the form that such a byte then takes.
package charset

import (
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/text/encoding/charmap"

	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// Charset is an encoding with one byte for each character.
type Charset struct {
	Name  string // in PostgreSQL
	table *charmap.Charmap
}

// incomplete lists the encodings that PostgreSQL cannot always convert.
var incomplete = []Charset{
	{"LATIN3", charmap.ISO8859_3},
	{"ISO_8859_6", charmap.ISO8859_6},
	{"ISO_8859_7", charmap.ISO8859_7},
	{"ISO_8859_8", charmap.ISO8859_8},
	{"WIN874", charmap.Windows874},
	{"WIN1250", charmap.Windows1250},
	{"WIN1251", charmap.Windows1251},
	{"WIN1252", charmap.Windows1252},
	{"WIN1253", charmap.Windows1253},
	{"WIN1254", charmap.Windows1254},
	{"WIN1255", charmap.Windows1255},
	{"WIN1257", charmap.Windows1257},
	{"WIN1258", charmap.Windows1258},
}

// Of returns the encoding of a connection's database, or nil if the conversion is left to PostgreSQL.
func Of(pg *pgconn.PgConn) *Charset { return Named(pg.ParameterStatus("server_encoding")) }

// Named is Of for the name of an encoding.
func Named(name string) *Charset {
	if i := slices.IndexFunc(incomplete, func(c Charset) bool { return c.Name == name }); i >= 0 {
		return &incomplete[i]
	}
	return nil
}

// character returns what PostgreSQL converts a byte to, or utf8.RuneError.
func (c *Charset) character(b byte) rune {
	isISO := c.Name[0] != 'W'
	switch {
	case isISO && b < 0xa0: // the control characters, which charmap leaves out
		return rune(b)
	case c.Name == "WIN1255" && b == 0xca: // added after PostgreSQL's table was made
		return utf8.RuneError
	}
	return c.table.DecodeByte(b)
}

// Decode returns a text of the database in UTF-8. ASCII is returned as it is; other text is appended to buffer.
// So the result shares memory with raw or with buffer, and nil stays nil.
func (c *Charset) Decode(buffer *[]byte, raw []byte) []byte {
	if !slices.ContainsFunc(raw, func(b byte) bool { return b >= utf8.RuneSelf }) {
		return raw
	}
	text := *buffer
	for _, b := range raw {
		if b < utf8.RuneSelf {
			text = append(text, b)
		} else if r := c.character(b); r != utf8.RuneError {
			text = utf8.AppendRune(text, r)
		} else {
			text = stray.Append(text, b)
		}
	}
	start := len(*buffer)
	*buffer = text
	return slices.Clip(text[start:])
}

// String is Decode for a string.
func (c *Charset) String(raw string) string { return string(c.Decode(new([]byte), []byte(raw))) }

// Encode returns a text in the database's encoding. The error is the one that PostgreSQL would give.
func (c *Charset) Encode(text []byte) ([]byte, error) {
	raw := make([]byte, 0, len(text))
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		b, ok := c.table.EncodeRune(r)
		if own, isStray := stray.At(text); isStray {
			b, size = own, stray.Size
		} else if r < 0xa0 && c.character(byte(r)) == r {
			b = byte(r)
		} else if !ok || c.character(b) != r {
			return nil, &pgconn.PgError{Severity: "ERROR", Code: "22P05", Message: fmt.Sprintf("character %q has no equivalent in encoding %q", text[:size], c.Name)}
		}
		raw, text = append(raw, b), text[size:]
	}
	return raw, nil
}

// DecodeError converts the texts of an error that the server has sent in its own encoding.
func (c *Charset) DecodeError(e *pgconn.PgError) {
	for _, text := range []*string{&e.Message, &e.Detail, &e.Hint, &e.Where, &e.SchemaName, &e.TableName, &e.ColumnName} {
		*text = c.String(*text)
	}
}
