package outboxsql

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

// ServerZone is SQL for the default TimeZone of the session's role, database or server, as its administrator has written it. It is for
// people to read. To convert a time, use AtZone.
const ServerZone = "(SELECT reset_val FROM pg_settings WHERE name = 'TimeZone')"

// serverZoneRule is ServerZone in a form that means the same to AT TIME ZONE as to a session. Otherwise rows are due hours early or late:
//
//   - AT TIME ZONE takes CET, EET, MET and WET for abbreviations, which have no summer time. After a colon, they are names of zones.
//   - A session takes a number or an interval for hours east of UTC. AT TIME ZONE takes that text for a POSIX zone, which counts to the west.
const serverZoneRule = `(SELECT CASE WHEN upper(reset_val) IN ('CET', 'EET', 'MET', 'WET') THEN ':' || reset_val` +
	` WHEN east >= '0' THEN 'UTC-' || to_char(east, 'HH24:MI:SS') WHEN east < '0' THEN 'UTC+' || to_char(-east, 'HH24:MI:SS') ELSE reset_val END` +
	` FROM pg_settings, LATERAL (SELECT CASE WHEN reset_val ~ '^ *[-+]?[0-9.]+$' THEN reset_val::float8 * interval '1 hour'` +
	` ELSE substring(reset_val FROM '''(.*)''')::interval END AS east) AS fixed WHERE name = 'TimeZone')`

// AtZone returns the clause that converts between timestamp and timestamptz, in either direction, as a session in a zone does. zone is a
// value of outboxes[].time_zone: UTC, a name such as Europe/Berlin, or "" for ServerZone.
func AtZone(zone string) string {
	if zone == "" {
		return " AT TIME ZONE " + serverZoneRule
	}
	return " AT TIME ZONE " + Literal(zone)
}

// inZone is AtZone for the table's zone. Messages always use ServerZone, so that their bytes stay the same when a zone is configured.
func (s Spec) inZone() string { return AtZone(s.TimeZone) }

// checkZone refuses a configured zone that the server does not know.
func checkZone(ctx context.Context, q Querier, t *Table) error {
	if t.TimeZone == "" {
		return nil
	}
	var at time.Time
	err := q.QueryRow(ctx, "SELECT now()"+t.inZone()).Scan(&at)
	if NotOfType(err) {
		reason := "PostgreSQL does not know the time_zone " + t.TimeZone + ": write a name from pg_timezone_names"
		return &event.SchemaError{Table: t.Name, Column: cmp.Or(t.Due, t.CreatedName()), Reason: reason}
	}
	if err != nil {
		return fmt.Errorf("check time_zone of %s: %w", t.Name, err)
	}
	return nil
}

// ReadServerZone returns ServerZone, and its rules for Go. zone is nil if Go does not know a zone of that name.
func ReadServerZone(ctx context.Context, q Querier) (name string, zone *time.Location, err error) {
	if err := q.QueryRow(ctx, "SELECT "+ServerZone).Scan(&name); err != nil {
		return "", nil, err
	}
	if zone, err := time.LoadLocation(name); err == nil {
		return name, zone, nil
	}

	// PostgreSQL also accepts a name in any case, and a POSIX zone. Its list of names is slow to read.
	query := `SELECT rule, (SELECT min(name) FROM pg_timezone_names WHERE upper(name COLLATE "C") = upper(ltrim(rule, ':') COLLATE "C")),
		extract(epoch FROM (now() AT TIME ZONE rule) - (now() AT TIME ZONE 'UTC'))::int FROM ` + serverZoneRule + ` AS server (rule)`
	var (
		rule   string
		listed *string
		east   int32
	)
	if err := q.QueryRow(ctx, query).Scan(&rule, &listed, &east); err != nil {
		return "", nil, err
	}
	if listed == nil {
		zone, err = posixZone(rule, east)
		return name, zone, err
	}
	zone, _ = time.LoadLocation(strings.TrimPrefix(*listed, "posix/"))
	return name, zone, nil
}

// posixZone returns the zone of a rule such as UTC+3 or CET-1CEST,M3.5.0,M10.5.0/3. Go reads such a rule only at the end of a zone file
// (RFC 8536), so this builds a file without transitions. If Go cannot read the rule, as with +03:00, the zone is fixed at east seconds.
func posixZone(rule string, east int32) (*time.Location, error) {
	const untilTypeCount = 36
	block := make([]byte, untilTypeCount)
	copy(block, "TZif2")
	block = binary.BigEndian.AppendUint32(block, 1) // one type of local time
	block = binary.BigEndian.AppendUint32(block, 1) // one byte of abbreviations
	block = binary.BigEndian.AppendUint32(block, uint32(east))
	block = append(block, 0, 0, 0) // no summer time, and an empty abbreviation

	return time.LoadLocationFromTZData(rule, slices.Concat(block, block, []byte("\n"+strings.ToUpper(rule)+"\n")))
}
