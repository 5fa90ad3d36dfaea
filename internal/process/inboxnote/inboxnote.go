// Package inboxnote defines what an inbox writes down about itself for tidegate consumers, because no position shows it afterwards.
//
// A note is a named number in the table tidegate_inbox.version. Every release has that table and may write to it, so notes need no
// migration and no grant. Their names have a space and no slash, unlike that of any aggregate. Times are in seconds since 1970.
package inboxnote

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// The names of the notes. They are stored, so they never change.
const (
	// Deliver is 1 if the last active instance was tidegate deliver.
	Deliver = "note deliver"

	// LostAt is when the inbox last found that the stream had dropped unread messages. Lost is an upper bound of their number, and
	// LostUpTo the stream sequence of the last. None was stored before LostSince, which is 0 if that is not known.
	LostAt    = "note lost_at"
	Lost      = "note lost"
	LostUpTo  = "note lost_up_to"
	LostSince = "note lost_since"

	// RivalAt is the last sign of life of an instance that stands by with other subjects.
	RivalAt = "note rival_at"
	// LeftPrefix and a hash of a filter name the stream sequence at which an instance without that filter took over.
	LeftPrefix = "note left "
	// SkippedAt is when the inbox found that such an instance had passed over its events. They follow the stream sequence SkippedAfter.
	SkippedAt    = "note skipped_at"
	SkippedAfter = "note skipped_after"

	// Now is not stored. It is the database's time at which the notes were read.
	Now = "now"
)

const (
	// ReportedFor is how long a loss is reported after its last evidence.
	ReportedFor = 6 * time.Hour
	// RivalLasts is how long RivalAt counts. A rival renews it several times meanwhile.
	RivalLasts = 10 * time.Second
)

// Notes holds the notes of a consumer by their names. One that is absent reads as 0.
type Notes map[string]int64

// Names returns a JSON array with the names of all notes that have no LeftPrefix, and with some more.
func Names(more ...string) string {
	text, _ := json.Marshal(append([]string{Deliver, LostAt, Lost, LostUpTo, LostSince, RivalAt, SkippedAt, SkippedAfter}, more...)) // strings have no error
	return string(text)
}

// Within reports whether a note has a time that is less than d ago.
func (n Notes) Within(name string, d time.Duration) bool {
	return n[name] > 0 && n[Now]-n[name] < int64(d.Seconds())
}

// AllowedSQL returns whether the role may keep notes. A consumer that compares no versions works without privileges on their table.
const AllowedSQL = `SELECT bool_and(has_table_privilege(to_regclass('tidegate_inbox.version'), privilege)) IS TRUE
	FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege`

// ReadSQL returns the Notes of the consumer $1 as JSON. $2 is the result of Names.
const ReadSQL = `SELECT (coalesce(jsonb_object_agg(aggregate, version), '{}') || jsonb_build_object('` + Now + `', extract(epoch FROM now())::bigint))::text
	FROM tidegate_inbox.version WHERE consumer = $1 AND aggregate = ANY (ARRAY(SELECT json_array_elements_text($2::text::json)))`

// StartGrace returns how long a new consumer may go without gaining on its backlog. A full stream removes old events all the time,
// and those that go meanwhile were never its own.
func StartGrace(maxAge time.Duration) time.Duration {
	const longest = 15 * time.Minute
	if maxAge == 0 {
		return longest
	}
	return min(maxAge/5, longest)
}

// RewindAdvice says how a consumer reads the stream again after a sequence. It skips the events that it has applied.
func RewindAdvice(consumer string, after uint64) string {
	const advice = "To get the events that were passed over, stop all instances of this name, run this in their database, and start those with the " +
		"right subjects: UPDATE tidegate_inbox.reader SET seq = %[1]d, seen = %[1]d, stored = 0 WHERE consumer = %[2]s AND seq > %[1]d;"
	return fmt.Sprintf(advice, after, pgquote.Literal(consumer))
}
