// Package pgarray writes and reads texts as PostgreSQL writes them in an array, which is the form of an id of several columns.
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

// Elements returns the texts of an array such as {acme,1}, with "" for NULL. It returns nil if array is not in braces.
func Elements(array string) (texts []string) {
	if len(array) < 2 || array[0] != '{' || array[len(array)-1] != '}' {
		return nil
	}
	var text []byte
	start, quoted := 1, false
	for i := 1; i < len(array); i++ {
		switch c, last := array[i], i == len(array)-1; {
		case last || c == ',' && !quoted:
			if array[start:i] == "NULL" {
				text = nil
			}
			texts = append(texts, string(text))
			text, start = text[:0], i+1
		case c == '"':
			quoted = !quoted
		case c == '\\' && i+2 < len(array):
			i++
			text = append(text, array[i])
		default:
			text = append(text, c)
		}
	}
	return texts
}

// Element returns the text at an index of Elements, or "" if there is none.
func Element(array string, at int) string {
	if texts := Elements(array); at < len(texts) {
		return texts[at]
	}
	return ""
}
