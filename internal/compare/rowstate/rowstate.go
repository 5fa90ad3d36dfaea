// Package rowstate judges a row that has no message in its stream. It turns the records of an outbox into rules, which explain, status,
// maintain, verify and recover share. It reads nothing.
package rowstate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Class says what the lack of a message means. A row that no rule concerns was sent: its message has expired, or is lost.
//
// maintain keeps the rows of every class. status warns of those that are NotSent or need a decision, and of an open gap.
// verify fails for rows that are NotSent. It counts a Doubtful row as left out, and an Unproven one as older.
type Class int

// The classes.
const (
	LeftOut       Class = iota // nothing is wrong
	Waiting                    // the bridge will send it
	NeedsDecision              // a person has to act
	NotSent                    // a record says so
	Unknown                    // it is kept until it is published or dismissed
)

// The reasons. They are values in JSON, and labels of a metric.
const (
	WithoutID     = "without_id"
	Excluded      = "excluded"
	Parked        = "parked"
	Pending       = "pending"
	UnknownStatus = "unknown_status"
	PassedOver    = "passed_over"
	Attached      = "attached"
	Requeued      = "requeued"
	Added         = "added_outbox"
	Missing       = "missing"
	Deleted       = "deleted"
	InGap         = "gap"
	Doubtful      = "doubtful"
	Unproven      = "unproven"
)

// The commands that deal with such rows.
const (
	Publish    = incident.Command + " --yes"
	PublishAll = Publish + " --all"
	Dismiss    = Publish + " --dismiss"
)

// Rule is one reason for a row to have no message.
type Rule struct {
	Class  Class
	Reason string
	// Where is the SQL condition on the row t. It may be NULL, which proves nothing.
	Where string
	// Why explains the reason, in words that fit both one row and several.
	Why string
	// Next says what to do. It may be empty.
	Next string

	// Indexed is Where in parts that can each use an index. It is nil if there are none.
	Indexed []string
	// Partition is the OID of the only partition that the rule concerns, or 0.
	Partition uint32
}

// Rules is a list in which the first rule that holds judges a row.
type Rules []Rule

// Records holds what is known about the rows of an outbox. The strings are SQL conditions, and "" means no row.
type Records struct {
	// Boundary is a result of Table.Applicable. It is zero with polling.
	Boundary outboxsql.Boundary
	Parked   string
	// Doubtful is for the rows of an open gap, and InGap for those of them that were certainly not published before it.
	InGap, Doubtful string
}

// Of returns the rules for a table.
// Their order matters: the first that holds judges a row. Rules that can hold for no row are left out, so an index has no fixed meaning.
func Of(t *outboxsql.Table, r Records) Rules {
	var all Rules
	add := func(class Class, reason, where, why, next string) *Rule {
		all = append(all, Rule{Class: class, Reason: reason, Where: where, Why: why, Next: next})
		return &all[len(all)-1]
	}
	const publishes = Publish + " publishes such rows"
	b := r.Boundary

	add(NeedsDecision, WithoutID, t.ID()+" IS NULL", "the id is NULL, so they cannot be published", "")
	add(LeftOut, Excluded, "("+t.Ours()+") IS NOT TRUE", "outside outboxes[].only", "")
	add(NeedsDecision, Parked, r.Parked, "parked, or waiting behind a parked row", "tidegate parked list")
	if t.Marks {
		add(Waiting, Pending, t.Unpublished(), "not published yet", "tidegate status")
	}
	add(NeedsDecision, UnknownStatus, t.Stays(), t.MarkColumn()+" shows them as neither pending nor done",
		"make them pending to publish them, or done to let them be deleted")
	add(NeedsDecision, UnknownStatus, b.Undecided(t), "from before the takeover, and no value of "+t.MarkColumn()+" is known to mean that a row was published",
		"set outboxes[].published.done to that value")

	for _, oid := range slices.Sorted(maps.Keys(b.Parts)) {
		where := outboxsql.And(fmt.Sprint("t.tableoid = ", oid), t.Unfinished())
		switch part := b.Parts[oid]; {
		case !part.Unsent:
		case part.PassedOver:
			add(NotSent, PassedOver, where, "in an attached partition, whose rows PostgreSQL 13 and 14 do not send until the bridge has reconnected", publishes).Partition = oid
		default:
			add(NotSent, Attached, where, "in a partition that was attached with rows, which a slot does not send", publishes).Partition = oid
		}
	}
	requeued, indexed := b.Requeued(t)
	add(NotSent, Requeued, requeued, "set to pending again, and a slot sees only inserts", publishes).Indexed = indexed
	add(NotSent, Added, b.AddedOutbox.Pending(t), "written before the table was added to the configuration", publishes+", and with --dismiss leaves them out")
	add(NotSent, InGap, r.InGap, "written during an incident whose gap is still open", publishes)
	missing, indexed := b.Missing.Conditions(t)
	add(NotSent, Missing, missing, "passed over by the slot or deleted from the stream, as a comparison has shown", publishes).Indexed = indexed

	add(Unknown, Doubtful, r.Doubtful, "in or near the open gap of an incident", publishes+", and with --dismiss leaves them out")
	add(Unknown, Unproven, b.UnprovenRows(t), "from before an upgrade, a restore, a rewrite of the table or a change of settings",
		"if such rows were published or are not wanted, "+Dismiss+" releases them; "+PublishAll+" publishes them again")
	return slices.DeleteFunc(all, func(r Rule) bool { return r.Where == "" || r.Where == "false" })
}

// OfRows says why several rows have no message.
func (r *Rule) OfRows() string {
	return map[Class]string{NotSent: "not published: ", Unknown: "no record shows that they were published; they are "}[r.Class] + r.Why
}

// OfRow says the same of one row.
func (r *Rule) OfRow() string {
	return map[Class]string{NotSent: "it is not published: it was ", Unknown: "no record shows that it was published; it is "}[r.Class] + r.Why
}

// Only returns the rules of some classes.
func (rules Rules) Only(classes ...Class) Rules {
	return slices.DeleteFunc(slices.Clone(rules), func(r Rule) bool { return !slices.Contains(classes, r.Class) })
}

// Any returns the condition that one of the rules holds.
func (rules Rules) Any() string {
	var terms []string
	for i := range rules {
		terms = append(terms, rules[i].Where)
	}
	return outboxsql.Or(terms...)
}

// First returns the expression for the index of the rule that judges a row. If none does, its value is that of otherwise.
func (rules Rules) First(otherwise string) string {
	sql := "CASE WHEN false THEN 0"
	for i := range rules {
		sql += fmt.Sprintf(" WHEN %s THEN %d", rules[i].Where, i)
	}
	return sql + " ELSE " + otherwise + " END"
}
