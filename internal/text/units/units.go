// Package units formats sizes, durations and counts for a person.
package units

import (
	"fmt"
	"math"
	"time"
)

// Span formats a duration in its two largest units.
func Span(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(time.Second).String()
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
}

// Size formats a number of bytes in its largest unit. NaN stands for an unknown size, and infinity for a missing limit.
func Size[N ~int | ~int32 | ~int64 | ~uint64 | ~float64](bytes N) string {
	n := float64(bytes)
	switch {
	case math.IsNaN(n):
		return "?"
	case math.IsInf(n, 0):
		return "no limit"
	}
	unit := "B"
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if math.Abs(n) < 1024 {
			break
		}
		n /= 1024
		unit = larger
	}
	if unit == "B" || n == math.Trunc(n) {
		return fmt.Sprintf("%.0f %s", n, unit)
	}
	return fmt.Sprintf("%.1f %s", n, unit)
}
