package screen

import "unicode/utf8"

// Shorten returns text with at most n characters. An ellipsis shows that some are missing.
func Shorten(text string, n int) string {
	if utf8.RuneCountInString(text) <= n {
		return text
	}
	return string([]rune(text)[:n-1]) + "…"
}
