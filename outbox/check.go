package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// maxHeaders is the maximum size of a message's headers in NATS, in bytes.
	maxHeaders = 65535
	// maxSubject is the longest subject that the bridge publishes to, in bytes.
	maxSubject = 3840
	// ownHeaders is enough room for the bridge's own headers, without the event's type and aggregate.
	ownHeaders = 1024
	// maxWhole and maxFraction are how many digits PostgreSQL stores before and after a number's point. It reads no exponent above maxExponent.
	maxWhole, maxFraction, maxExponent = 131072, 16383, 1<<30 - 2
)

// check returns why the event could not be stored or published, as the bridge would park its row. size is that of the body,
// and limit is the server's max_payload.
func (e *Event) check(size, limit int) error {
	if e.ID != "" && !isUUID(e.ID) {
		return fmt.Errorf("the id %q is not a uuid such as 3f9c7a52-0c1e-4b7d-9a70-5d2f6c1b8e43: leave it empty for a random one", e.ID)
	}
	for _, text := range []struct{ name, value string }{
		{"aggregate type", e.AggregateType}, {"aggregate id", e.AggregateID}, {"event type", e.Type},
	} {
		if err := checkText(text.value); err != nil {
			return fmt.Errorf("the %s %w", text.name, err)
		}
	}
	if size := len("outbox..") + encodedSize(e.AggregateType, " .*>%") + encodedSize(e.AggregateID, " .*>%"); size > maxSubject {
		return fmt.Errorf("aggregate type and id make a subject of %d bytes, the limit is %d: use a shorter id", size, maxSubject)
	}
	headers := ownHeaders + encodedSize(e.AggregateType+e.AggregateID+e.Type, "%")
	for name, value := range e.Headers {
		if err := checkHeader(name, value); err != nil {
			return err
		}
		headers += len(name) + len(": \r\n") + encodedSize(value, "%")
	}
	if headers > maxHeaders {
		return fmt.Errorf("the headers have %d bytes, the limit is %d: move data to the payload", headers, maxHeaders)
	}
	if headers+size > limit {
		return fmt.Errorf("the message has %d bytes, the limit is %d (max_payload of the NATS server): store large data elsewhere and refer to it",
			headers+size, limit)
	}
	return nil
}

// checkColumn returns an error if the headers, as PostgreSQL prints their column, are longer than the bridge reads.
func checkColumn(headers map[string]string) error {
	text, err := json.Marshal(headers)
	if err != nil {
		return fmt.Errorf("convert the headers to JSON: %w", err)
	}
	size, err := checkPayload(text)
	if size > maxHeaders {
		return fmt.Errorf("the headers have %d bytes as JSON, the limit is %d: move data to the payload", size, maxHeaders)
	}
	return err
}

// checkText returns why a text that identifies or names something cannot be used.
func checkText(s string) error {
	if s == "" {
		return errors.New("is empty")
	}
	return checkCharacters(s)
}

func checkCharacters(s string) error {
	if !utf8.ValidString(s) {
		return errors.New("is not valid UTF-8")
	}
	if strings.IndexByte(s, 0) >= 0 {
		return errors.New("has a zero byte, which PostgreSQL cannot store: remove it")
	}
	return nil
}

func checkHeader(name, value string) error {
	lower := strings.ToLower(name)
	switch {
	case name == SchemaVersionHeader:
		return errors.New("set SchemaVersion instead of the header " + SchemaVersionHeader)
	case strings.HasPrefix(lower, "nats-"), strings.HasPrefix(lower, "tidegate-"):
		return fmt.Errorf("the header %q is reserved: use a name that does not begin with Nats- or Tidegate-", name)
	case name == "" || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r) }):
		return fmt.Errorf("%q is not a valid header name: use letters, digits and hyphens", name)
	}
	if err := checkCharacters(value); err != nil {
		return fmt.Errorf("the value of header %s %w", name, err)
	}
	return nil
}

// encodedSize returns the length of s once control characters and those in special are percent-encoded.
func encodedSize(s, special string) int {
	size := len(s)
	for _, r := range s {
		if unicode.IsControl(r) || strings.ContainsRune(special, r) {
			size += 2 * utf8.RuneLen(r)
		}
	}
	return size
}

func isUUID(s string) bool {
	for i, r := range s {
		allowed := "0123456789abcdefABCDEF"
		switch i {
		case 8, 13, 18, 23:
			allowed = "-"
		}
		if !strings.ContainsRune(allowed, r) {
			return false
		}
	}
	return len(s) == 36
}

// notJSON returns why encoding/json refuses a payload.
func notJSON(text []byte) error {
	if err := json.Unmarshal(text, new(json.RawMessage)); err != nil && strings.Contains(err.Error(), "exceeded max depth") {
		return errors.New("the payload is nested deeper than the limit of 10000 levels: flatten it, or pass it as a string")
	}
	return errors.New("the payload is not JSON: pass a value that encoding/json can convert, or valid JSON as json.RawMessage; other formats need Outbox.Binary")
}

// checkPayload returns the length of a payload as PostgreSQL prints it from jsonb, which is how it is published, or why jsonb cannot
// store it.
func checkPayload(text []byte) (size int, err error) {
	switch {
	case text == nil:
		return 0, nil
	case !json.Valid(text):
		return 0, notJSON(text)
	case !utf8.Valid(text):
		return 0, errors.New("the payload is not valid UTF-8")
	}
	quoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			printed, length := escape(text[i:])
			if printed == 0 {
				return 0, fmt.Errorf("the payload has the escape sequence %s, which jsonb cannot store: remove it", text[i:i+length])
			}
			size += printed
			i += length - 1
		case c == '"':
			quoted = !quoted
			size++
		case !quoted && beginsNumber(c):
			printed, length := number(text[i:])
			if printed == 0 {
				return 0, fmt.Errorf("the payload has the number %.40s, and jsonb stores at most %d digits before the point and %d after it: pass it as a string",
					text[i:i+length], maxWhole, maxFraction)
			}
			size += printed
			i += length - 1
		case quoted || c > ' ':
			size++
			if !quoted && (c == ',' || c == ':') {
				size++ // jsonb is printed with a space after them
			}
		}
	}
	return size, nil
}

func beginsNumber(c byte) bool { return c == '-' || ('0' <= c && c <= '9') }

// number returns how many bytes PostgreSQL prints for the number that text begins with, and its length in text. PostgreSQL prints no
// exponent, so 1e300 has 301 bytes. printed is 0 if it cannot store the number.
func number(text []byte) (printed, length int) {
	length = len(text) - len(bytes.TrimLeft(text, "+-.0123456789Ee"))
	digits, negative := bytes.CutPrefix(text[:length], []byte("-"))
	exponent := 0
	if e := bytes.IndexAny(digits, "Ee"); e >= 0 {
		var err error
		if exponent, err = strconv.Atoi(string(digits[e+1:])); err != nil || exponent > maxExponent || exponent < -maxExponent {
			return 0, length
		}
		digits = digits[:e]
	}
	_, after, _ := bytes.Cut(digits, []byte("."))
	whole, fraction := 1, max(0, len(after)-exponent)

	if significant := bytes.TrimLeft(digits, "0."); len(significant) > 0 {
		count := len(significant) - bytes.Count(significant, []byte("."))
		whole = max(1, count-len(after)+exponent)
	} else {
		negative = false
	}
	if whole > maxWhole || fraction > maxFraction {
		return 0, length
	}
	printed = whole
	if fraction > 0 {
		printed += len(".") + fraction
	}
	if negative {
		printed++
	}
	return printed, length
}

// escape returns the length of the escape sequence that text begins with, and how many bytes PostgreSQL prints for it. That is 0 for a
// zero byte and for half a surrogate pair.
func escape(text []byte) (printed, length int) {
	if text[1] != 'u' {
		return 2, 2
	}
	r, length := codeUnit(text), 6
	if utf16.IsSurrogate(r) {
		if r = utf16.DecodeRune(r, codeUnit(text[6:])); r == utf8.RuneError {
			return 0, 6
		}
		length = 12
	}
	switch {
	case r == 0:
		return 0, length
	case r < ' ':
		return 6, length
	case r == '"', r == '\\':
		return 2, length
	}
	return utf8.RuneLen(r), length
}

// codeUnit returns the value of a sequence such as \u00fc at the start of text, or 0.
func codeUnit(text []byte) rune {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, err := strconv.ParseUint(string(text[2:6]), 16, 16)
	if err != nil {
		return 0
	}
	return rune(n)
}
