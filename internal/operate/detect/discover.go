// Package detect finds outbox tables in a database, and proposes a configuration for them. It reads the catalog, which any role
// may do, and a bounded sample of the likely tables if the role may read them.
//
// The old relay is the program that has published a table until now. A mark is the column by which it shows a row as published.
// A folded name is in lower case and has no separators. A list of folded names is one string with spaces, the preferred name first.
package detect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// Find is a table that has the columns of an outbox.
type Find struct {
	Table     string // schema.table
	Kind      string // event or feature
	Framework string // "" if unknown
	// Keys holds the outbox's keys that differ from their defaults, such as "columns.id". The values can be encoded as JSON.
	// An absent key has its default, and "" unmaps a column.
	Keys     map[string]any
	Feature  config.Feature // for kind feature
	Own      bool           // tidegate migrate has created it
	Unlogged bool
	HasRows  bool
	Marks    bool // a column marks published rows; after For, also if that question is open
	Deletes  bool // the table shows that its own relay deletes published rows
	// Streamed and Polled show how tidegate publishes the table already, as far as a publication or an index tells.
	Streamed, Polled bool
	// Published means that the database shows either of the two.
	Published bool
	// FormerSubject is the template that releases up to 0.6.0 gave the table, if it gets the default now and may not have then.
	FormerSubject string
	// Tenants is set if a column names the tenant of each row. Keys ignores it until SeparateTenants is called.
	Tenants Tenants
	// OfOtherSchema means that the table is an outbox, and was skipped only because of its schema.
	OfOtherSchema bool
	// Inherited means that other tables inherit from it. Only polling reads their rows as its own.
	Inherited bool
	// NotPolled is why the table cannot be polled; "" if it can.
	NotPolled string
	// Numbering is the SQL that adds a column for the order of the rows; "" if it is not needed.
	Numbering string
	// Awaits is the SQL of the answers that were chosen. The keys fit the table only after it has run.
	Awaits []string
	// Waits describes the rows that must not be published when they are written; "" if the table has none.
	Waits string
	Due   string // the column that holds a row until its time
	Notes []string
	// Questions are what the table does not show, and the user has to decide. For sets them.
	Questions           []config.Question
	forSlot, forPolling []config.Question
	hasUnknown          bool   // some of Keys are unknownColumn
	lacksAggregate      bool   // no column has the aggregate's type, or none its id
	hasPositionTable    bool   // a note names the table in which its relay keeps its position
	filtered            string // describes the rows that have to wait, and that the key only leaves out
	followsFeatures     bool   // with a slot, it gets geometry: wal
	isEventStore        bool   // see looksLikeEventStore

	columnNames []string // of the table
	// implied has keys that change no message today. The file gets those that Keys lacks.
	implied map[string]any
	// failures has those Notes that report an error of the search. The file does not get them.
	failures []string
}

// Outboxes returns the tables that are outboxes, and those that look like one but were not taken. Both are sorted by name.
// An outbox that inherits from another find is in neither list, even if it is named: its parent's queries return its rows.
//
// If tables are named, it looks only at those, and skips only one that lacks the necessary columns. An unknown or ambiguous name is an
// *exitcode.Error. Rows that cannot be read are no error: the find gets a note.
//
// If no table is named and schemas is not empty, the outboxes of other schemas are skipped.
func Outboxes(ctx context.Context, conn *pgx.Conn, schemas []string, named ...string) (finds []Find, skipped []Skipped, err error) {
	all, err := read(ctx, conn)
	if err == nil {
		err = readPublished(ctx, conn, all)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("look for outboxes: %w", err)
	}
	tables, err := choose(all, named, "outbox")
	if err != nil {
		return nil, nil, err
	}

	var taken, queues []*guess
	for _, t := range tables {
		g := newGuess(ctx, conn, t)
		switch {
		case g.recognize(ctx, conn, all, len(named) > 0):
			taken = append(taken, g)
		case len(named) > 0 || g.resemblesOutbox():
			skipped = append(skipped, g.skip(all))
		}
	}

	if len(named) == 0 {
		var others []Skipped
		taken, others = withinSchemas(taken, schemas)
		skipped = append(skipped, others...)
		taken, queues = withoutQueues(taken)
	}
	for _, g := range queues {
		g.reject = jobQueue
		g.Notes = nil // they describe it as an outbox
		skipped = append(skipped, g.skip(all))
	}
	taken = withoutChildren(taken, all)
	tellApart(taken)

	for _, g := range taken {
		findZone(ctx, &g.Find, g.created, g.due, conn)
		if g.Kind == "feature" && lacksSRID(ctx, conn, g.Feature.Table, g.Feature.Geometry) {
			g.ask(sridQuestion("feature.assume_srid", g.Feature.Table, g.Feature.Geometry))
		}
		g.Own, _ = outboxsql.MadeByMigrate(ctx, conn, g.Table) // after an error it counts as the application's table
		g.isEventStore = g.looksLikeEventStore()               // reads Own, which is false in all earlier steps
		unmapAbsent(g)
		askAdditions(ctx, conn, g)
		if g.Kind == "feature" {
			findPreviousPlace(ctx, conn, g, all)
		}
		finds = append(finds, g.Find)
	}
	slices.SortStableFunc(skipped, func(a, b Skipped) int { return strings.Compare(a.Table, b.Table) })
	return finds, skipped, ctx.Err()
}

// withinSchemas separates the guesses in some schemas from the others, which may belong to another environment. Without schemas, all remain.
func withinSchemas(taken []*guess, schemas []string) (rest []*guess, others []Skipped) {
	for _, g := range taken {
		schema, _, _ := strings.Cut(g.Table, ".")
		if len(schemas) == 0 || slices.Contains(schemas, schema) {
			rest = append(rest, g)
			continue
		}

		g.OfOtherSchema = !g.isQueue()
		others = append(others, Skipped{g.Find, "the URL does not name its schema (--outbox " + shquote.Word(g.Table) + " takes it anyway)"})
	}
	return rest, others
}

// resemblesOutbox reports whether a table that was not recognized is worth a mention.
func (g *guess) resemblesOutbox() bool {
	return !hasOtherPurpose(g.t, g.native, g.aggregateID) && (g.t.holdsEvents() || g.Framework != "")
}

func newGuess(ctx context.Context, conn *pgx.Conn, t *relation) *guess {
	g := &guess{Find: Find{Table: t.Name, Kind: "event", Keys: map[string]any{}}, t: t, sample: t.sampler(ctx, conn), extra: map[string]any{}}
	g.tally, g.only, g.doubtful = t.tally(ctx, conn), filter{}, filter{}
	g.isUnique = func(columns ...string) bool {
		unique, _ := outboxsql.IsUnique(ctx, conn, t.Name, columns) // if that is unknown, the order stays approximate
		return unique
	}
	for _, c := range t.columns {
		g.columnNames = append(g.columnNames, c.Name)
	}
	g.Streamed, g.Polled = t.streamed, t.polled
	g.Published = t.streamed || t.polled
	return g
}

// choose returns the named tables, or all if none is named. Schema and case matter only if a name is ambiguous without them.
// The result has the order of all. what is the noun for errors, such as "outbox".
func choose(all []*relation, names []string, what string) ([]*relation, error) {
	var chosen []string
	for _, name := range names {
		plain := strings.ReplaceAll(name, `"`, "")
		var like []string
		for _, t := range all {
			if t.Name == name || t.Name == plain {
				like = []string{t.Name}
				break
			}
			if strings.EqualFold(t.Name, plain) || strings.EqualFold(t.bareName(), plain) {
				like = append(like, t.Name)
			}
		}
		switch len(like) {
		case 0:
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("find %s %q: no such table", what, name), Hint: "write schema.table; views, foreign tables and partitions are not searched"}
		case 1:
			chosen = append(chosen, like[0])
		default:
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("find %s %q: several tables have this name", what, name), Hint: fmt.Sprintf("write one of %q", like)}
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(t *relation) bool { return len(names) > 0 && !slices.Contains(chosen, t.Name) }), nil
}

// recognize maps the table, and reports whether it is taken as an outbox. requested is set if the user has named it.
// Call it once for each guess. After false, g keeps what was recognized, for skip.
func (g *guess) recognize(ctx context.Context, conn *pgx.Conn, all []*relation, requested bool) bool {
	g.assign()
	carriesEvents := g.payload != nil && g.hasAggregate()
	switch {
	case !carriesEvents && g.asFeature(all):
		g.due = findDue(g.t, g.tally, g.created)
		g.mark = g.findMark()
	case g.asEvent(requested):
		suggestFeatures(&g.Find, g.t, g.payload, all)
		g.checkColumns(ctx, conn) // after asEvent, so that an event store stays one without its version
		g.mapMessage()
	default:
		return false
	}

	g.decidePublishing(all)
	g.findWaitingRows()
	g.runChecks(ctx, conn, g.checkTurnover)
	g.setOrder()
	g.noteLimitations()

	if g.reject != "" && requested {
		g.note("Taken as requested, but " + g.reject + ".")
	}
	return g.reject == "" || requested
}

// asEvent finds the parts of an outbox that carries its payload, and reports whether the table has the columns for that.
// It also returns false for a table that was not requested and does not look like an outbox. After true, g.id and g.payload are not nil, but
// g.reject may be set.
func (g *guess) asEvent(requested bool) bool {
	f := frameworkOf(g.t)
	ofFramework := f != nil && !hasOtherPurpose(g.t, g.native, g.aggregateID)
	if !requested && !g.mayBeOutbox() && !ofFramework {
		return false
	}

	g.due = findDue(g.t, g.tally, g.created)
	g.mark = g.findMark()
	switch {
	case f != nil:
		g.Framework = f.name
		f.adjust(g)
	case !requested && !g.isOutbox():
		g.reject = notOutbox
	case g.isStore():
		g.takeAsStore()
	}

	if g.payload == nil && requested {
		g.wholeRow()
	}
	return g.id != nil && g.payload != nil
}

func (f *Find) note(text string) { f.Notes = append(f.Notes, sqlcaution.Append(text)) }

// noteFailure notes what an error has kept the search from doing.
func (f *Find) noteFailure(consequence string, err error) {
	f.note(consequence + ": " + err.Error())
	f.failures = append(f.failures, f.Notes[len(f.Notes)-1])
}
