package units

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Integer is a type in which things are counted.
type Integer interface {
	~int | ~int32 | ~int64 | ~uint32 | ~uint64
}

// Count returns a number with the words that fit it: "1 row is" or "2 rows are".
func Count[N Integer](n N, one, many string) string {
	return fmt.Sprintf("%d %s", n, Agree(n, one, many))
}

// Rows returns "1 row" or "2 rows".
func Rows[N Integer](n N) string { return Count(n, "row", "rows") }

// Agree returns the words that fit a count, without the number: "it" or "them".
func Agree[N Integer](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// NameOrNumber returns the name of a single table, or else how many there are.
func NameOrNumber(tables []string) string {
	if len(tables) == 1 {
		return tables[0]
	}
	return fmt.Sprintf("%d tables", len(tables))
}

// Capital returns a text that begins with a capital letter.
func Capital(text string) string {
	first, n := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[n:]
}
