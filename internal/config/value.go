package config

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// valueError is what is wrong with a value, and how to write it.
type valueError struct{ reason, hint string }

// parseValue sets a field to raw, which comes from YAML, JSON, a variable or a flag. The type of the field determines how its
// value is written: time.Duration as "10s", int64 as a size like "64MiB", float64 as a share like "50%", int as a number, []int
// as several numbers in brackets, and []string as one name, or several in brackets.
// After an error the field may have been changed. A field of any other type is left alone, without an error.
func parseValue(field reflect.Value, raw any) *valueError {
	text := fmt.Sprint(raw)
	if f, ok := raw.(float64); ok {
		text = strconv.FormatFloat(f, 'f', -1, 64)
	}
	if field.Kind() != reflect.String {
		text = strings.TrimSpace(text)
	}

	var err error
	switch v := field.Addr().Interface().(type) {
	case *string:
		if _, isText := raw.(string); !isText {
			return &valueError{"is not text", "put it in quotes"}
		}
		*v = text
	case *bool:
		*v = matches(`^(?i:true|yes|on|1)$`, text)
		if !*v && !matches(`^(?i:false|no|off|0)$`, text) {
			return &valueError{"is neither true nor false", "write true or false"}
		}
	case *int:
		if *v, err = strconv.Atoi(text); err != nil {
			return &valueError{"is not a whole number", "use digits only"}
		}
	case *time.Duration:
		if *v, err = ParseDuration(text); err != nil {
			return &valueError{"is not a duration", "write it like 500ms, 10s, 5m, 12h or 7d"}
		}
	case *float64:
		number, isPercent := strings.CutSuffix(text, "%")
		percent, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		inRange := percent >= 0 && percent <= 100 // NaN is not
		if !isPercent || err != nil || !inRange {
			return &valueError{"is not a percentage", "write it like 50%, from 0% to 100%"}
		}
		*v = percent / 100
	case *int64:
		return parseSize(v, text)
	case *[]int:
		if !parseItems(field, raw) {
			return &valueError{"is not a list of whole numbers", "write it like [12, 14]"}
		}
	case *[]string:
		if !parseItems(field, raw) {
			return &valueError{"is neither a name nor a list of names", "write it like id, or like [tenant, number]; put a number, a date, true, false or null in quotes"}
		}
	}
	return nil
}

// parseItems sets a field to the items of a list, or to a single one. It returns false if one of them cannot be read.
// Without items, a []string becomes nil, and an []int empty.
func parseItems(field reflect.Value, raw any) bool {
	items := asList(raw)
	if len(items) == 0 && field.Type().Elem().Kind() == reflect.String {
		field.SetZero()
		return true
	}

	field.Set(reflect.MakeSlice(field.Type(), len(items), len(items)))
	for i, item := range items {
		if parseValue(field.Index(i), item) != nil {
			return false
		}
	}
	return true
}

// asList returns the items of a list, or a single value as the only item.
func asList(raw any) []any {
	if items, isList := raw.([]any); isList {
		return items
	}
	if raw == "[]" { // the default of a list
		return nil
	}
	return []any{raw}
}

var (
	durationTerm = regexp.MustCompile(`([\d.]+)\s*(\pL+)\s*`)
	// sizeForm refuses what humanize would guess at: 1,5MiB, a part of a byte, and a bare M, which is decimal in Kubernetes and binary in Docker.
	sizeForm = regexp.MustCompile(`(?i)^\+?(\d{1,30}\s*b?|\d{1,30}(?:\.\d{1,30})?\s*[kmgt](?:b|ib?))$`)
)

// ParseDuration is time.ParseDuration, but also accepts days and weeks, spaces, and units as words: 7d, 1d12h, 1 day, 5 min. A
// day has 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	return time.ParseDuration(durationTerm.ReplaceAllStringFunc(strings.TrimSpace(s), func(term string) string {
		m := durationTerm.FindStringSubmatch(term)
		number, unit := m[1], m[2]
		n, err := strconv.ParseFloat(number, 64)
		if err != nil {
			return term
		}
		switch strings.ToLower(unit) {
		case "w", "week", "weeks":
			number, unit = strconv.FormatFloat(7*24*n, 'f', 9, 64), "h"
		case "d", "day", "days":
			number, unit = strconv.FormatFloat(24*n, 'f', 9, 64), "h"
		case "h", "hr", "hrs", "hour", "hours":
			unit = "h"
		case "min", "mins", "minute", "minutes": // M may be a month
			unit = "m"
		case "s", "sec", "secs", "second", "seconds":
			unit = "s"
		case "ms", "msec", "millisecond", "milliseconds":
			unit = "ms"
		}
		return number + unit
	}))
}

// parseSize sets v to the bytes of a size such as 1.5GiB, rounded down. "" is 0.
func parseSize(v *int64, text string) *valueError {
	if text == "" { // not given
		*v = 0
		return nil
	}

	noSize := &valueError{"is not a size", "write it like 512KiB, 64MiB or 2GiB"}
	m := sizeForm.FindStringSubmatch(text)
	if m == nil {
		return noSize
	}
	n, err := humanize.ParseBigBytes(m[1]) // ParseBytes uses floats, and makes 4.1MB a byte too small
	if err != nil {
		return noSize
	}
	if !n.IsInt64() {
		return &valueError{"is too large a size", "write a smaller one"}
	}
	*v = n.Int64()
	return nil
}

// formatValue returns the text of a single value, which parseValue can read back.
func formatValue(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case time.Duration:
		return formatDuration(x)
	case int64:
		return formatSize(x)
	case float64:
		return strconv.FormatFloat(x*100, 'g', 12, 64) + "%"
	default:
		return fmt.Sprint(x)
	}
}

// formatDuration returns "168h" for what time.Duration prints as 168h0m0s.
func formatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	return regexp.MustCompile(`([hm])(0[ms])+$`).ReplaceAllString(d.String(), "$1")
}

// formatSize uses the largest binary unit without a remainder.
func formatSize(n int64) string {
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, larger
	}
	return strconv.FormatInt(n, 10) + unit
}
