// Package incident decides how a source gets back from any combination of incidents. It is pure: tidegate recover observes the State
// and carries out the Plan. Errors and reports that have seen one incident take their advice from here.
package incident

// Kind is a kind of incident.
type Kind string

// The kinds of incidents.
const (
	SlotLost           Kind = "slot_lost"
	SlotMissing        Kind = "slot_missing"
	SlotAhead          Kind = "slot_ahead"
	ReplayUnfinished   Kind = "replay_unfinished"
	CheckpointLost     Kind = "checkpoint_lost"
	OtherDatabase      Kind = "other_database"
	HistoryDiverged    Kind = "history_diverged"
	PublicationAltered Kind = "publication_altered"
	StreamLost         Kind = "stream_lost"
	BucketLost         Kind = "bucket_lost"
	TableUnpublished   Kind = "table_unpublished"
	GapOpen            Kind = "gap_open"
	RowsMissing        Kind = "rows_missing"
	RowsUnsent         Kind = "rows_unsent"
	RowsUnproven       Kind = "rows_unproven"
	RowsDeleted        Kind = "rows_deleted"
)

// Command is the command that shows the plan.
const Command = "tidegate recover"

var headlines = map[Kind]string{
	SlotLost:           "the slot is lost",
	SlotMissing:        "the slot was dropped, or this server never had it",
	SlotAhead:          "the slot is ahead of the checkpoint",
	ReplayUnfinished:   "a replay is unfinished",
	CheckpointLost:     "NATS has lost the checkpoint",
	OtherDatabase:      "the checkpoint belongs to another database or slot",
	HistoryDiverged:    "the database has lost transactions that were published",
	PublicationAltered: "the publication or a table was altered",
	StreamLost:         "a stream has lost messages",
	BucketLost:         "the bucket of parked rows has lost entries",
	TableUnpublished:   "a table is not published",
	GapOpen:            "a gap is open",
	RowsMissing:        "the streams lack rows",
	RowsUnsent:         "the slot has not sent some rows",
	RowsUnproven:       "no record shows that some old rows were published",
	RowsDeleted:        "events are lost",
}

// Headline says in a few words what has happened. It begins the incident's line in a plan.
func (k Kind) Headline() string { return headlines[k] }

// Advice returns the hint for an error or a report that has found this incident. It is the same whatever else has happened.
func (k Kind) Advice() string {
	return k.Headline() + ": " + Command + " shows what can be restored, and with --yes restores it"
}

// AfterReset follows the advice only if the source's tables are known to have been created again. A reset deletes events.
const AfterReset = ". To start afresh after a reset in development, use tidegate remove --reset: see " + AfreshGuide

// AfreshGuide explains how to start afresh after a reset in development.
const AfreshGuide = "docs/development.md#start-afresh"

// Incident is something that has happened.
type Incident struct {
	Kind Kind   `json:"kind"`
	What string `json:"what"`
	// Stream is set by LossIn.
	Stream string `json:"-"`
}

// Incident returns an incident of this kind. details may be empty.
func (k Kind) Incident(details string) Incident {
	if details == "" {
		return Incident{Kind: k, What: k.Headline()}
	}
	return Incident{Kind: k, What: k.Headline() + ": " + details}
}

// LossIn returns the incident of a stream that has lost messages.
func LossIn(stream, why string) Incident {
	i := StreamLost.Incident(stream + ": " + why)
	i.Stream = stream
	return i
}
