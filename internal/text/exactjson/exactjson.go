// Package exactjson is encoding/json for stored state whose strings must come back byte for byte. A database with the encoding SQL_ASCII
// may have any bytes in a key, and encoding/json replaces those that are not UTF-8.
//
// Such a byte is stored as NUL, "x" and two hexadecimal digits. PostgreSQL's text has no NUL, so all other text is stored as
// encoding/json stores it.
package exactjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	mark       = "\x00x"
	markInJSON = `\u0000x`
	// encoding/json writes such a byte as replacement, like the character itself. Before Go 1.27, and with GOEXPERIMENT=nojsonv2, it
	// writes escapedReplacement.
	replacement        = "\uFFFD"
	escapedReplacement = `\ufffd`
)

// Marshal is json.Marshal. It does not reach the strings of a type that encodes its unexported fields itself.
func Marshal(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	has := func(s string) bool { return bytes.Contains(data, []byte(s)) }
	if err != nil || !has(replacement) && !has(escapedReplacement) && !has(markInJSON) {
		return data, err
	}
	return json.Marshal(rewritten(reflect.ValueOf(v), escape).Interface())
}

// Unmarshal is json.Unmarshal for what Marshal or json.Marshal has written.
func Unmarshal(data []byte, v any) error {
	err := json.Unmarshal(data, v)
	if err == nil && bytes.Contains(data, []byte(markInJSON)) {
		rewrite(reflect.ValueOf(v).Elem(), Unescape)
	}
	return err
}

// WasDamaged reports whether json.Marshal, before Go 1.27, has replaced bytes when it wrote data. That no longer shows once data was read and written again.
func WasDamaged(data []byte) bool {
	return bytes.Contains(bytes.ReplaceAll(data, []byte(`\\`), nil), []byte(escapedReplacement))
}

// MayBeDamaged reports whether json.Marshal may have replaced bytes of a string that was read from stored state.
func MayBeDamaged(s string) bool { return strings.Contains(s, replacement) }

// Matches reports whether stored is s, or what json.Marshal has left of s.
func Matches(s, stored string) bool { return s == stored || string([]rune(s)) == stored }

// escape writes each byte that is not UTF-8 as mark and two digits. It does the same to the NUL of a mark that s already has, so that Unescape
// restores that too.
func escape(s string) string {
	var out []byte
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 || strings.HasPrefix(s, mark) {
			out = fmt.Appendf(out, "%s%02x", mark, s[0])
		} else {
			out = append(out, s[:size]...)
		}
		s = s[size:]
	}
	return string(out)
}

// Unescape restores one string that Marshal has written and json.Unmarshal has read.
func Unescape(s string) string {
	parts := strings.Split(s, mark)
	for i, part := range parts[1:] {
		parts[i+1] = mark + part
		if b, err := strconv.ParseUint(part[:min(2, len(part))], 16, 8); err == nil && len(part) >= 2 {
			parts[i+1] = string([]byte{byte(b)}) + part[2:]
		}
	}
	return strings.Join(parts, "")
}

// rewritten returns a copy of v with f applied to its strings.
func rewritten(v reflect.Value, f func(string) string) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	rewrite(c, f)
	return c
}

// rewrite applies f to the strings in v. It replaces what v refers to by copies, because other goroutines may read that.
// It does not reach into interfaces, arrays, byte slices or unexported fields.
func rewrite(v reflect.Value, f func(string) string) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct: // an embedded one has settable fields even if it is not exported
		for i := range v.NumField() {
			rewrite(v.Field(i), f)
		}
	case !v.CanSet() || v.IsZero():
	case kind == reflect.String:
		v.SetString(f(v.String()))
	case kind == reflect.Pointer:
		v.Set(rewritten(v.Elem(), f).Addr())
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		c := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		for i := range v.Len() {
			c.Index(i).Set(rewritten(v.Index(i), f))
		}
		v.Set(c)
	case kind == reflect.Map:
		c := reflect.MakeMap(v.Type())
		for key, value := range v.Seq2() {
			c.SetMapIndex(rewritten(key, f), rewritten(value, f))
		}
		v.Set(c)
	}
}
