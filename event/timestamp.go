package event

import (
	"bytes"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

// The plans read the text of DateStyle ISO, and return times in UTC.
var (
	zonedPlan = (&pgtype.TimestamptzCodec{ScanLocation: time.UTC}).PlanScan(nil, oidTimestamptz, pgtype.TextFormatCode, &timestamp{})
	plainPlan = (&pgtype.TimestampCodec{}).PlanScan(nil, oidTimestamp, pgtype.TextFormatCode, &timestamp{})
)

// timestamp receives what a plan reads. An Event has one, so that a row needs no allocation.
type timestamp struct {
	at     time.Time
	finite bool
}

// ScanTimestamptz implements pgtype.TimestamptzScanner.
func (t *timestamp) ScanTimestamptz(v pgtype.Timestamptz) error {
	return t.ScanTimestamp(pgtype.Timestamp(v))
}

// ScanTimestamp implements pgtype.TimestampScanner.
func (t *timestamp) ScanTimestamp(v pgtype.Timestamp) error {
	t.at = v.Time
	t.finite = v.Valid && v.InfinityModifier == pgtype.Finite
	return nil
}

// parse reads a finite timestamptz or timestamp: "2026-11-30 22:53:39.123456+00". Without an offset, zoned is false and at is in UTC.
func (t *timestamp) parse(text []byte) (at time.Time, zoned, ok bool) {
	_, clock, _ := bytes.Cut(text, []byte(" "))
	zoned = bytes.ContainsAny(clock, "+-")
	plan := plainPlan
	if zoned {
		plan = zonedPlan
	}
	if err := plan.Scan(text, t); err != nil || !t.finite {
		return time.Time{}, false, false
	}
	return t.at, zoned, true
}

// isInfinite reports whether text is one of the two infinite timestamps.
func isInfinite(text []byte) bool { return string(text) == "infinity" || string(text) == "-infinity" }
