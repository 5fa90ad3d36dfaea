package source

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// Replayable returns why the published rows of the outbox cannot be read again, or nil.
func (o *Outbox) Replayable() error {
	switch {
	case o.IsDropped():
		return fmt.Errorf("outbox %s was dropped, so its rows can no longer be read", o.Table.Name)
	case o.spec.Deletes:
		return errors.New("published rows are deleted (poll.published: delete), so there is nothing to compare or to publish again")
	case o.Config.Rows == "deleted":
		return fmt.Errorf("the application deletes the rows of outbox %s (rows: deleted), so they can no longer be read", o.Table.Name)
	}
	return nil
}

// Kept returns the outboxes that are Replayable.
func (s *Source) Kept() []*Outbox {
	return slices.DeleteFunc(slices.Clone(s.Outboxes), func(o *Outbox) bool { return o.Replayable() != nil })
}

// LeftOut returns the tables of the other outboxes.
func (s *Source) LeftOut() []string {
	tables := []string{}
	for _, o := range s.Outboxes {
		if o.Replayable() != nil {
			tables = append(tables, o.Table.Name)
		}
	}
	return tables
}

// RequireKeptRows returns an error if no outbox is Replayable. doing names the operation in the error.
func (s *Source) RequireKeptRows(doing string) error {
	if len(s.Kept()) > 0 {
		return nil
	}
	if len(s.Outboxes) == 0 {
		return &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("%s: the configuration has only tables, which keep no history: %s", doing, strings.Join(s.TableNames(), ", ")),
			Hint: "tidegate snapshot TABLE publishes the present rows of a table again",
		}
	}
	o := s.Outboxes[0]
	hint := "only an outbox that keeps its rows can be compared with its stream or published again"
	if o.IsDropped() {
		hint = s.AdviseOnDropped("it")
	} else if o.spec.Deletes {
		hint = "tidegate status shows the rows that are still unpublished"
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("%s: %w", doing, o.Replayable()), Hint: hint}
}

// DeletedBefore returns when the youngest row may have been committed that tidegate maintain has deleted, or zero if it deletes none.
func (s *Source) DeletedBefore(now time.Time) time.Time {
	if s.Config.Retention.Keep == 0 {
		return time.Time{}
	}
	return now.Add(missing.LookBack - s.Config.Retention.Keep)
}

// TakesOver reports whether a comparison may meet rows that another relay has marked.
func (o *Outbox) TakesOver() bool { return o.spec.Published.Column != "" && o.Replayable() == nil }

// VerifiesNewRows reports whether the bridge keeps comparing new rows with their streams.
func (s *Source) VerifiesNewRows() bool {
	return !s.Polls() && s.Config.Slot.VerifyInterval > 0 && len(s.Kept()) > 0
}

// OutboxNames returns the tables of all outboxes.
func (s *Source) OutboxNames() []string {
	names := make([]string, len(s.Outboxes))
	for i, o := range s.Outboxes {
		names[i] = o.Table.Name
	}
	return names
}
