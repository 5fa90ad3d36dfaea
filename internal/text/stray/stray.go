// Package stray writes and finds the bytes of a text that are no character in the database's encoding, such as 0x81 in WIN1252.
//
// In memory, such a byte is NUL and two hexadecimal digits. No text in PostgreSQL has a NUL, so this form is unambiguous. Packages charset
// and pgquote turn it into its byte again, for example as a part of a key. It is never published.
package stray

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// Size is the length of the form of one byte.
const Size = len("\x0081")

// Append appends the form of a byte.
func Append(text []byte, b byte) []byte { return fmt.Appendf(text, "\x00%02X", b) }

// At returns the stray byte with which a text begins.
func At(text []byte) (b byte, ok bool) {
	if len(text) < Size || text[0] != 0 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(text[1:Size]), 16, 8)
	return byte(n), err == nil && n >= utf8.RuneSelf
}

// In reports whether a value from PostgreSQL has a stray byte.
func In(text []byte) bool { return bytes.IndexByte(text, 0) >= 0 }

// Replace returns a copy of a value that has U+FFFD in the place of each stray byte.
func Replace(text []byte) []byte {
	var plain []byte
	for {
		before, after, found := bytes.Cut(text, []byte{0})
		if plain = append(plain, before...); !found {
			return plain
		}
		plain, text = utf8.AppendRune(plain, utf8.RuneError), after[min(len(after), Size-1):]
	}
}

// Error is why a row with a stray byte cannot be published.
type Error struct {
	Column string
	Byte   byte
}

// Check returns an *Error if the value of a column has a stray byte.
func Check(column string, text []byte) error {
	if i := bytes.IndexByte(text, 0); i >= 0 {
		b, _ := At(text[i:])
		return &Error{column, b}
	}
	return nil
}

func (e *Error) Error() string {
	return fmt.Sprintf("column %q has the byte 0x%02X, which is no character in the database's encoding and cannot be converted to UTF-8: "+
		"correct the value in the table, and retry the row; if the value is its id or key, discard it instead", e.Column, e.Byte)
}
