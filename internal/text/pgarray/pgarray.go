// Package pgarray writes texts as PostgreSQL writes them in an array, which is the form of an id of several columns.
package pgarray

import "bytes"

// AppendElement appends a text as an element of a PostgreSQL array.
func AppendElement(dst, text []byte) []byte {
	if len(text) > 0 && !bytes.ContainsAny(text, "{},\"\\ \t\n\r\v\f") && !bytes.EqualFold(text, []byte("NULL")) {
		return append(dst, text...)
	}
	dst = append(dst, '"')
	for _, c := range text {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}
