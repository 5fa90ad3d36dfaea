package detect

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// distinct returns the values of the lists, each once.
func distinct(lists ...[]string) (values []string) {
	for _, v := range slices.Concat(lists...) {
		if !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}

// without returns a copy of values that lacks some.
func without(values []string, some ...string) []string {
	return except(values, func(v string) bool { return slices.Contains(some, v) })
}

// except returns a copy of items that lacks those that fit.
func except[T any](items []T, fits func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), fits)
}

// those returns the items that fit.
func those[T any](items []T, fits func(T) bool) []T {
	return except(items, func(item T) bool { return !fits(item) })
}

// atMost returns the first n items, or all if there are fewer.
func atMost[T any](items []T, n int) []T { return items[:min(len(items), n)] }

// overlap reports whether two lists have a value in common.
func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(v string) bool { return slices.Contains(b, v) })
}

// below returns the integers from 0 up to, but without, bound.
func below(bound int) (values []string) {
	for n := range bound {
		values = append(values, strconv.Itoa(n))
	}
	return values
}

// nextNumber returns the lowest integer above the first value that is none of the values. NULL counts as 0.
func nextNumber(values []string) string {
	n, _ := strconv.Atoi(values[0])
	n++
	for slices.Contains(values, strconv.Itoa(n)) {
		n++
	}
	return strconv.Itoa(n)
}

// list returns the first few values as text.
func list(values []string) string {
	const shown = 8

	var texts []string
	for _, v := range atMost(values, shown) {
		if v == event.Null {
			v = "NULL"
		}
		texts = append(texts, string(stray.Replace([]byte(v))))
	}
	if len(values) > shown {
		texts = append(texts, "…")
	}
	return strings.Join(texts, ", ")
}

// Visible returns a value of a mark in quotes if it could be overlooked or misread without them.
func Visible(value string) string {
	padded := strings.TrimSpace(value) != value
	unprintable := strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) })
	if value == "" || padded || unprintable {
		return strconv.Quote(value)
	}
	return value
}

func visible(values []string) (shown []string) {
	for _, value := range values {
		if value != event.Null {
			value = Visible(value)
		}
		shown = append(shown, value)
	}
	return shown
}
