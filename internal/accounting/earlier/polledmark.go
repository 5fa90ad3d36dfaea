package earlier

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkPolledMark refuses a change of outboxes[].published that would make published rows pending again. For example, polling has marked
// rows in sent_at, and the configuration now names a new column done_at. That is NULL in every row, so all of them would be published
// again.
func (s Search) checkPolledMark(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) error {
	was, err := s.records.PolledWith(ctx, t.Name)
	if err != nil {
		return err
	}
	unchanged := was.Column == t.MarkColumn() && was.Done == t.Published.Done
	if was.Column == "" || unchanged {
		return nil
	}
	if republishes, err := wouldRepublish(ctx, sql, t, was); !republishes {
		return err
	}
	fix := "restore the former outboxes[].published"
	if t.MarkColumn() == "" && was.Done == "" && len(was.Pending) == 0 {
		fix = "set outboxes[].published: " + config.InlineYAML(was.Column)
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("check outbox %s: rows that column %s marks as done would be published again", t.Name, was.Column),
		Hint: fmt.Sprintf("%s; or stop all instances, and delete these rows or give them the new mark. To publish them again, stop all instances and run: nats kv del %s %s",
			fix, publish.ParkedBucket, parking.MappingKey(s.sourceName(), t.Name)),
	}
}

// wouldRepublish reports whether a row is pending under the present settings, but done under mark, the former outboxes[].published. True
// refuses the start. If it cannot tell, it returns false and no error: when either setting does not fit the table, when the role may not
// read the table, or after a timeout.
func wouldRepublish(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, mark outboxsql.PublishedColumn) (republishes bool, err error) {
	if t.MarkColumn() != "" && !t.Has(t.MarkColumn()) { // the poller reports that
		return false, nil
	}
	spec := t.Spec
	spec.Published = mark
	spec.Marks = false
	former, err := outboxsql.Open(ctx, sql, spec)
	if errors.As(err, new(*event.SchemaError)) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if may, err := outboxsql.MayRead(ctx, sql, former.Name); !may || err != nil {
		return false, err
	}
	err = outboxsql.Reading(ctx, sql, pgsession.Within(ctx, 10*time.Second, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, "SELECT EXISTS (SELECT"+t.From()+" WHERE "+outboxsql.And(t.Unpublished(), former.Done())+")").Scan(&republishes)
	}))
	if outboxsql.TimedOut(err) { // no such row was found in time; if there were many, the search would have ended early
		return false, nil
	}
	return republishes, err
}
