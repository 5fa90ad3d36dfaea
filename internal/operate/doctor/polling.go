package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkPolling reports the reasons for which run would refuse to poll an outbox, with run's own code, and slots that may publish it too.
func checkPolling(ctx context.Context, f *Facts) []Finding {
	publications, err := readableBySlots(ctx, f.sql, f.server, f.database)
	all := f.eachOutbox(unlessLocked(func(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
		return f.polling(ctx, i, o, publications[o.Table.Name])
	}))
	if err != nil {
		all = append(all, couldNotCheck("publications", err))
	}
	return all
}

// polling returns the findings for outbox i, at least one. publications are those that a slot may read it through.
func (f *Facts) polling(ctx context.Context, i int, o *source.Outbox, publications []string) []Finding {
	name := o.Table.Name
	t := f.tables[name]
	if o.IsDropped() {
		return one(f.droppedOutbox(ctx, name))
	}
	if t == nil || !t.exists {
		return one(noTable(name, "the table does not exist", "outboxes[].table"))
	}

	described, access, problems, err := polled.Examine(ctx, f.sql, o)
	if isTimeout(err) {
		return one(couldNotCheck("whether it can be polled", err))
	}
	if err != nil {
		return one(notChecked(oneLine(err)))
	}

	var all []Finding
	for _, p := range problems {
		level := Fail
		if p.Mild {
			level = Warn
		}
		if p.Mild && access.CommentIndex != "" { // the only mild problem is the missing index
			p.SQL = append(p.SQL, access.CommentIndex)
		}
		all = append(all, found(level, p.Seen, t.makePollable(i, p)...))
	}
	if access.Reads && !access.RowSecurity {
		all = append(f.lostMarks(ctx, described), all...) // first, because it explains the missing privilege and index
	}
	if Failed(all) == 0 {
		all = append(all, foreignTables(ctx, f.sql, described)...)
	}
	all = append(all, publishedToo(f.server, f.database, publications)...)
	if len(all) > 0 {
		return all
	}

	pollable := ok("it can be polled")
	if o.Spec().Deletes {
		pollable = ok("it can be polled; with poll.published: delete, events that NATS loses cannot be published again")
	}
	pollable.Seen += "; drop its index of unpublished rows before a migration changes the type of the mark or the aggregate id, and create it again afterwards"
	pollable.notable = described.HasCustomMarkType() // ORMs replace an enum to change one of its values
	return one(pollable)
}

// makePollable returns the fix for a problem of outbox i. A new column is only the second choice for a framework's table.
func (t *tableFacts) makePollable(i int, p *polled.Problem) (fix []Step) {
	if p.AddsColumn && t.mapped() {
		return []Step{step(Do, "%s", p.Or), orAddColumn(strings.Join(p.SQL, "; "))}
	}

	fix = granting(p.Grants)
	for _, sql := range p.SQL {
		fix = append(fix, step(SQL, "%s", sql))
	}
	if p.OrderBy != "" {
		fix = append(fix, step(Config, "outboxes[%d].order_by: %s", i, p.OrderBy))
	}
	if len(fix) == 0 {
		return []Step{step(Do, "%s", p.Or)}
	}

	if p.Or != "" {
		fix = append(fix, aside("or %s", p.Or))
	}
	return fix
}

// lostMarks returns a finding if the bridge stops the outbox because its mark was dropped and added again. Other checks report a NATS
// that does not answer.
func (f *Facts) lostMarks(ctx context.Context, t *outboxsql.Table) []Finding {
	if f.natsErr != nil || t.MarkColumn() == "" {
		return nil
	}
	const question = "whether its mark was dropped and added again"
	record := records.MappingRecord[struct {
		Mapping string
		Mark    polled.SeenMark
	}](f.config.Source.Name, t.Name)
	var seen polled.SeenMark
	err := f.refusals.ask(ctx, func(ctx context.Context) error {
		stored, _, err := record.Read(ctx, f.nats)
		seen = stored.Mark
		return err
	})
	if err != nil {
		return one(couldNotCheck(question, err))
	}
	layout, err := t.ReadLayout(ctx, f.sql, "")
	if err != nil {
		return one(couldNotCheck(question, err))
	}
	if !seen.MayBeLost(layout.Mark) {
		return nil
	}

	lost, err := polled.CheckMarks(ctx, f.sql, t)
	if err != nil {
		return one(couldNotCheck("whether its new column "+layout.Mark.Name+" has the marks of the former one", err))
	}
	if lost == nil {
		return nil
	}
	finding := found(Fail, lost.Seen, step(Do, "%s", lost.Remark).withSQL(lost.SQL), step(Do, "or, %s: %s", polled.Republish, kvrecord.DeleteCommand(record.Key)))
	finding.Why = "the bridge stops this outbox until you decide, and goes on with the others"
	return one(finding)
}

// foreignTables returns a finding if the outbox has a foreign table that reads a table with partitions, or may do so.
func foreignTables(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) []Finding {
	names, problem, err := polled.ExamineForeign(ctx, sql, t)
	switch {
	case err != nil:
		return one(couldNotCheck("whether a foreign table of it reads a table with partitions", err))
	case problem != nil:
		finding := found(Fail, problem.Seen, step(Do, "%s", problem.Or))
		finding.Why = "the bridge stops this outbox before that happens, and goes on with the others"
		return one(finding)
	case len(names) > 0:
		return one(couldNotCheck("whether foreign table "+strings.Join(names, " or ")+" reads a table with partitions, which would stop this outbox", nil,
			step(Do, "look on the remote server; if the table has partitions there, %s", polled.ForeignFix)))
	}
	return nil
}

// readableBySlots returns the publications of each table, if the database has a slot. Which publication a slot's reader uses cannot be seen.
func readableBySlots(ctx context.Context, sql *pgx.Conn, server *slot.Server, db database) (map[string][]string, error) {
	if len(pluginSlots(server, db)) == 0 {
		return nil, nil
	}

	query := `SELECT n.nspname || '.' || c.relname, p.pubname::text FROM pg_publication p, LATERAL (` + pgcatalog.Streamed("p") + `) t, pg_class c, pg_namespace n
		WHERE c.oid = t.id AND n.oid = c.relnamespace ORDER BY 2`
	all := map[string][]string{}
	var table, publication string
	rows, _ := sql.Query(ctx, query) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&table, &publication}, func() error {
		all[table] = append(all[table], publication)
		return nil
	})
	return all, err
}

// publishedToo returns a finding if a slot may send an outbox's rows to another program through some publications.
func publishedToo(server *slot.Server, db database, publications []string) []Finding {
	if len(publications) == 0 {
		return nil
	}

	finding := found(Warn, fmt.Sprintf("publication %s contains it, and slot %s exists", strings.Join(publications, ", "), strings.Join(pluginSlots(server, db), ", ")),
		step(Do, "if another tidegate reads that slot, stop one of the two; if polling stays, drop the slot. Another program's slot does no harm"))
	finding.Why = "if a slot and polling publish the same outbox to one stream, each row is stored twice"
	return one(finding)
}

// checkKind reports the error with which run would refuse to publish the source in another way than before.
func checkKind(_ context.Context, f *Facts) []Finding {
	former := "poll"
	if f.polls() {
		former = "wal"
	}
	switch {
	case f.kindErr == nil:
		return one(ok("source %s is not published with source.kind: %s", f.config.Source.Name, former))
	case exitcode.Code(f.kindErr) == exitcode.Usage:
		return one(found(Fail, oneLine(f.kindErr), step(Config, "source.kind: %s", former), step(Do, "%s", exitcode.Hint(f.kindErr))))
	}
	return one(couldNotCheck("how the source was published before", f.kindErr))
}
