package detect

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// checkColumns drops the guesses about an event's columns that the table contradicts. Where the table shows nothing, they stay.
func (g *guess) checkColumns(ctx context.Context, conn *pgx.Conn) {
	g.checkEventType()
	g.runChecks(ctx, conn, g.checkID, g.checkPayload, g.checkVersion, g.checkSeq)
}

// runChecks runs every check, in order. The first error becomes g.t.readErr, which ends all sampling, and which noteLimitations reports. If the
// table cannot be opened, no check runs, and a note says so.
func (g *guess) runChecks(ctx context.Context, conn *pgx.Conn, checks ...func(context.Context, *evidence.Table) error) {
	if g.evidence == nil {
		table, err := evidence.Open(ctx, conn, g.Table)
		if err != nil {
			g.noteFailure("Its guesses were not checked", err)
			return
		}
		g.evidence = table
	}

	for _, check := range checks {
		if err := check(ctx, g.evidence); err != nil && g.t.isReadable() {
			g.t.readErr = err
		}
	}
}

// checkEventType is for a table with both type and message_type. One names the event, and the other its category, such as command.
// The one with more distinct values becomes the event type; in a tie, as without rows, that is message_type.
func (g *guess) checkEventType() {
	specific := g.t.named("messagetype messagename msgtype", (*column).isText)
	hasBoth := specific != nil && fold(g.eventType.name()) == "type"
	ofFramework := g.Framework != "" || isBrighter(g.headers)
	if !hasBoth || ofFramework {
		return
	}
	if len(g.sample(specific, documentRows)) < len(g.sample(g.eventType, documentRows)) {
		return
	}

	g.eventType = specific
	// A table with Debezium's names gets no key columns.event_type (see needsNoKeys), so the bridge would still read the column type.
	g.native = false
}

// checkID is for a table whose id is unique only together with another column, such as a tenant.
// If sampled ids repeat, a counter becomes the id. Without a counter the table is rejected. One that is published already only gets a note.
func (g *guess) checkID(ctx context.Context, table *evidence.Table) error {
	if g.id.Unique || !g.t.isReadable() {
		return nil
	}
	repeats, rows, err := table.Repeats(ctx, g.id.Name)
	if repeats == 0 {
		return err
	}

	seen := fmt.Sprintf("column %s repeats in %d of %d sampled rows, and a second event with an id is taken for a duplicate", g.id.Name, repeats, rows)
	switch counter := g.t.find(func(c *column) bool { return c.isCounter() && c != g.id }); {
	case g.Published: // another id would store events twice
		g.note("Check columns.id: " + seen + ".")
	case counter != nil:
		g.note("Events are identified by " + counter.Name + ", because " + seen + ".")
		g.id, g.native = counter, false
	default:
		g.reject, g.native = seen, false
		g.confirm("columns.id", "Which column identifies an event? The "+seen+". If another column is unique, write its name.",
			g.id.Name, g.id.Name+" does, and an event that repeats an id may be lost")
	}
	return nil
}

// checkPayload is for a table of JPA, whose @Lob stores the number of a large object. It rejects such a table.
func (g *guess) checkPayload(ctx context.Context, table *evidence.Table) (err error) {
	refers := g.payload.Type == "oid"
	if (g.payload.isText() || g.payload.isInteger()) && g.t.isReadable() {
		refers, err = table.HasLargeObjects(ctx, g.payload.Name)
	}
	if refers {
		g.reject = "column " + g.payload.Name + " refers to large objects, which tidegate cannot read"
		g.native = false
		g.confirm("columns.payload", "Which column holds the body? The "+g.reject+".", g.payload.Name, "publish the numbers of the objects, not their contents")
	}
	return err
}

// checkVersion is for a table that numbers something else than an aggregate's events: those of a transaction, or the payload's schema.
// It unmaps a version that the rows contradict, asks about one that falls now and then, and notes one that no row supports.
func (g *guess) checkVersion(ctx context.Context, table *evidence.Table) error {
	if g.version == nil || g.numbersEvents() {
		return nil
	}
	n, err := g.numbering(ctx, table, g.version)
	if tenant := g.tenant(); tenant != nil && n.Falls+n.Stays > 0 && err == nil {
		own, err := g.numbering(ctx, table, g.version, tenant.Name)
		if err != nil {
			return err
		}
		g.Tenants.version = ownVersion(g.version.Name, n, own)
	}

	const skips = "consumers skip an event with a lower version"
	name := g.version.Name
	namesAggregate := slices.Contains([]string{"aggregateversion", "streamversion", "entityversion", "streamposition"}, g.version.folded)
	switch {
	case n.Doubt() != "":
		g.note("Column " + name + " is not published as the aggregate's version, because " + n.Doubt() + ".")
		g.Tenants.versionNote = g.Notes[len(g.Notes)-1]
		g.version, g.Keys["columns.version"] = nil, ""
	case n.Falls > 0:
		g.ask(config.Question{
			Key:  "columns.version",
			Text: fmt.Sprintf("Is %s the aggregate's version? It falls in %d of %d sampled steps within an aggregate.", name, n.Falls, n.Steps()),
			Answers: []config.Answer{
				{Value: "", Meaning: "no, publish no version"},
				{Value: name, Meaning: "yes, and " + skips},
			},
		})
	case n.Rises == 0 && !namesAggregate && g.Framework == "":
		g.note("No row shows that " + name + " rises within an aggregate. It is assumed to, because " + skips + `; otherwise set columns.version: "".`)
	}
	return err
}

// checkSeq is for a table whose column seq begins anew in each transaction. Without order_by, it would order the rows.
// If the rows show that, it sets g.seqFalls so that setOrder chooses another column. Without one, it asks.
func (g *guess) checkSeq(ctx context.Context, table *evidence.Table) error {
	seq := g.t.column(outboxsql.Seq)
	ordersByOwnNumber := seq != nil && seq.mayRepeat() && g.hasDefaultOrder()
	if !ordersByOwnNumber || g.aggregateID == nil {
		return nil
	}
	n, err := g.numbering(ctx, table, seq)
	if n.Falls == 0 || n.Doubt() == "" {
		return err
	}

	if hasOtherOrder := g.created != nil || counterOf(g.t, g.id, g.created) != nil; hasOtherOrder {
		g.seqFalls = true
		g.note("Rows are not ordered by seq, because " + n.Doubt() + ".")
	} else {
		g.confirm("order_by", "Which column orders the rows? Column seq puts events out of order, because "+n.Doubt()+". If another column grows with each row, write its name.",
			seq.Name, "seq does, and events that are read from the table may be out of order")
	}
	return nil
}

// numbering samples a column. within names further columns of the aggregate.
func (g *guess) numbering(ctx context.Context, table *evidence.Table, c *column, within ...string) (evidence.Numbering, error) {
	if !g.t.isReadable() {
		return evidence.Numbering{}, nil
	}
	return table.Numbering(ctx, c.Name, evidence.Aggregate{Type: g.aggregateType.name(), ID: g.aggregateID.name(), Created: g.created.name(), Within: within})
}

// checkTurnover is for a table whose application deletes each row at once, as is usual with Debezium.
func (g *guess) checkTurnover(ctx context.Context, table *evidence.Table) error {
	if g.Polled || g.Deletes || !g.t.isReadable() { // polling or the old relay has deleted the rows
		return nil
	}
	turnover, err := table.Turnover(ctx)
	if hint := turnover.Hint(); err == nil && hint != "" {
		g.forPolling = append(g.forPolling, config.Question{
			Key: "rows",
			Text: "Does the application keep its rows? It may not, because " + hint + ". " +
				"Polling publishes no row that is deleted in the transaction that inserts it. " +
				"For such rows, run init again with --force --source-kind wal, and set rows: deleted.",
			Answers: []config.Answer{{Value: "kept", Meaning: "yes, a row stays in the table until it is published"}},
		})
	}
	return err
}
