package deliver

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decodeFile returns the text of a file, which may begin with the byte order mark of UTF-8 or UTF-16.
func decodeFile(data []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // it replaces what it cannot decode
	return string(text)
}
