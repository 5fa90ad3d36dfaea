package missing

import "cmp"

// Counts is the result for one table. It covers only the rows that the window selects, and their messages. A message without a row has
// no place among ids, so Window.FromID and Window.ToID do not leave it out.
type Counts struct {
	Table  string `json:"table"`
	Stream string `json:"stream"`

	// Rows counts the rows that were compared.
	Rows int64 `json:"rows"`
	// Messages counts the messages of the window.
	Messages int64 `json:"messages"`

	Missing    int64 `json:"missing"`
	Extra      int64 `json:"extra"`
	Duplicated int64 `json:"duplicated"`
	OutOfOrder int64 `json:"out_of_order"`

	// Parked counts the rows that are not stored, but are in the bucket of parked rows.
	Parked int64 `json:"parked"`
	// Unpublished counts the rows that polling has yet to publish.
	Unpublished int64 `json:"unpublished"`
	// NotDue counts the rows whose time in outboxes[].due has not come. They are not judged.
	NotDue int64 `json:"not_due"`
	// Late counts the messages that are flagged as late, except those of the initial copy.
	Late int64 `json:"late"`
	// Redelivered counts the messages of deliberate redeliveries.
	Redelivered int64 `json:"redelivered"`
	// Republished counts those of Late that a repair or a replay has published. Newer events of their aggregates may precede them.
	Republished int64 `json:"-"`
	// Superseded counts the rows that a later row of their aggregate has replaced, in a stream that keeps only the newest.
	Superseded int64 `json:"superseded"`
	// Older counts the rows without a message that are, or may be, older than the stream's first message. They are not judged.
	Older int64 `json:"older"`
	// UnknownAge counts those of Older whose age nothing shows. Suspect says why some of them seem to be lost, if there is evidence.
	UnknownAge int64  `json:"unknown_age"`
	Suspect    string `json:"suspect,omitempty"`
	// LeftOut counts the rows outside the window that a gap may concern, and that have no message.
	LeftOut int64 `json:"left_out"`
	// BeforeTable counts the messages without a row that are older than the table's oldest row, or than DeletedBefore. They are not judged.
	BeforeTable int64 `json:"before_table"`
	// WithoutID counts the selected rows that cannot be published because they have no id. They are not judged.
	WithoutID int64 `json:"without_id"`
	// DoneBefore counts the rows that were not pending at the first start. They are not judged.
	DoneBefore int64 `json:"done_before"`
	// Excluded counts the rows that are outside outboxes[].only or, with polling, neither pending nor done. They are not judged.
	Excluded int64 `json:"excluded"`
	// NotExamined counts those of Older that need a message, and that no gap concerns.
	NotExamined int64 `json:"-"`
	// Unsent counts the rows without a message that the slot has not sent, in or outside the window.
	Unsent int64 `json:"-"`
	// Unproven counts the other rows without a message that no record shows to be published.
	Unproven int64 `json:"-"`
	// Marked counts those of Missing that their table shows as published. markedRows has the rule.
	Marked int64 `json:"-"`
	// Redated counts those of Missing and LeftOut whose id and aggregate are in the stream with another created_at.
	Redated int64 `json:"-"`
	// OlderDoubtful is set by CompareGap for the plan of a recovery: how many of the rows that it has not compared may be published twice, at most.
	OlderDoubtful int64 `json:"-"`
}

// Clean reports whether nothing is wrong with the table.
func (c *Counts) Clean() bool {
	return c.faults() == 0
}

func (c *Counts) faults() int64 { return c.Missing + c.Extra + c.Duplicated + c.OutOfOrder }

// Add adds the numbers of another result. Suspect keeps its first reason.
func (c *Counts) Add(other *Counts) {
	theirs := other.numbers()
	for i, n := range c.numbers() {
		*n += *theirs[i]
	}
	c.Suspect = cmp.Or(c.Suspect, other.Suspect)
}

func (c *Counts) numbers() []*int64 {
	return []*int64{
		&c.Rows, &c.Messages, &c.Missing, &c.Extra, &c.Duplicated, &c.OutOfOrder, &c.Parked, &c.Unpublished, &c.NotDue, &c.Late, &c.Redelivered, &c.Republished,
		&c.Superseded, &c.Older, &c.UnknownAge, &c.LeftOut, &c.BeforeTable, &c.WithoutID, &c.DoneBefore, &c.Excluded, &c.NotExamined, &c.Unsent, &c.Unproven,
		&c.Marked, &c.Redated, &c.OlderDoubtful,
	}
}

// NotCompared returns how many rows of the window were not judged.
func (c *Counts) NotCompared() int64 {
	return c.Older + c.Unpublished + c.NotDue + c.DoneBefore + c.Excluded + c.WithoutID
}
