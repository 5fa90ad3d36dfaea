package capability

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Cure is the change after which a table allows everything. None of its statements blocks the application for long.
type Cure struct {
	// SQL is run by the table's owner, one statement after the other, and not inside a transaction.
	SQL []string `json:"sql,omitempty"`
	// OrderBy is what outboxes[].order_by must be after the SQL, as YAML. It is empty if the key stays as it is.
	OrderBy string `json:"order_by,omitempty"`
	// Columns holds the keys to set under outboxes[].columns after the SQL, each as a line of YAML.
	Columns []string `json:"columns,omitempty"`
	// Notes are further steps, costs, conditions and alternatives.
	Notes []string `json:"notes,omitempty"`

	// Summary says what the SQL does. It is empty if there is none.
	Summary string `json:"-"`
	// Advice holds the Notes in their parts.
	Advice []Note `json:"-"`
}

// Note is a sentence of a cure.
type Note struct {
	Text string
	// SQL follows the sentence. It may be empty.
	SQL string
	// Aside is set for a cost or an alternative that the manual has too.
	Aside bool
}

func (c *Cure) note(notes ...Note) {
	for _, n := range notes {
		c.Advice = append(c.Advice, n)
		if n.SQL != "" {
			n.Text += ": " + n.SQL
		}
		c.Notes = append(c.Notes, n.Text)
	}
}

const guide = "docs/your-outbox.md#what-your-table-allows"

// cure prefers a column that grows, then one that a small change makes grow, and adds one only if there is neither.
// It only reads the catalog, and runs none of the SQL.
func (o *outbox) cure(ctx context.Context, q outboxsql.Querier) (*Cure, error) {
	t, c := o.table, &Cure{}
	column := o.curableColumn()
	var changes []string
	switch {
	case column == "":
		column = t.FreeName(outboxsql.Seq)
		c.SQL = []string{outboxsql.AddColumn(t.Name, column)}
		changes = append(changes, "add the counter "+column)
		c.note(Note{Text: column + " costs 8 bytes and an index entry for each new row; the table is not rewritten", Aside: true})
	case !o.alwaysGrows(column):
		c.SQL = []string{t.MakeGrow(column)}
		changes = append(changes, "make "+column+" grow with each insert")
	}
	if o.recoversGaps() && t.CreatedName() == "" {
		o.addCreated(c)
		changes = append(changes, "add a column for the time of the insert")
	}

	order := o.order.LedBy(column)
	index, err := o.index(ctx, q, column, order)
	if err != nil {
		return nil, err
	}
	c.SQL = append(c.SQL, index...)
	if len(index) > 0 {
		changes = append(changes, "create an index")
	}

	reordered := o.unordered || !slices.Equal(order, o.order.Columns)
	if reordered && !o.isDefault(column) {
		c.OrderBy = yamlOf(order)
	}
	if reordered || len(c.Columns) > 0 {
		c.note(Note{Text: "restart the bridge afterwards, if it runs"})
	}
	if t.GrowthOf(column).Filler == outboxsql.ByTransactionStart {
		c.note(Note{Text: "the application must leave " + column + " to its default; if it sets the column, drop the default and run tidegate doctor again"})
	}
	if len(c.SQL) > 0 {
		c.Summary = "as the table's owner, " + strings.Join(changes, " and ") + " (" + guide + ")"
		c.note(Note{Text: "if an ORM owns the table, first read " + guide, Aside: true})
	}
	if byVersion := o.versionOrder(); byVersion != nil {
		// With polling, the order of new events is at stake.
		c.note(Note{Text: "for the exact order alone, the aggregate's version suffices: set order_by to " + yamlOf(byVersion), Aside: !o.polled})
	}
	c.note(o.waysOutOfDue()...)
	return c, nil
}

// addCreated extends a cure by a column for created_at.
func (o *outbox) addCreated(c *Cure) {
	t := o.table
	column := t.FreeName("created_at")
	c.SQL = append(c.SQL, outboxsql.AddCreated(t.Name, column))
	c.Columns = MapCreated(t, column)

	cost := column + " costs 8 bytes for each new row"
	changesIDs := t.TypeOf(t.IDName()) != pgtype.UUIDOID
	if changesIDs {
		cost += ", and becomes a part of its message id; existing rows keep their ids (docs/running.md#change-created_at)"
	}
	c.note(Note{Text: cost, Aside: !changesIDs})
	c.note(Note{Text: "if the slot exists, keep the bridge running until it has published the rows from before the SQL, or it will park them"})
}

// MapCreated returns the lines under outboxes[].columns that map a column as created_at, and leave the rest of the mapping as it is.
func MapCreated(t *outboxsql.Table, column string) []string {
	lines := []string{"created_at: " + column}
	if t.Columns != (event.Columns{}) {
		return lines
	}

	// Debezium's names are recognized only while the file names no column.
	for _, key := range []string{"aggregate_type", "aggregate_id", "event_type"} {
		if name := t.Binding.Field(key).Column; name != "" && name != key {
			lines = append(lines, key+": "+name)
		}
	}
	return lines
}

// curableColumn returns the existing column that needs the least change, or "".
func (o *outbox) curableColumn() string {
	t, lead := o.table, o.order.Lead()
	for _, name := range append([]string{lead}, t.GrowingColumns()...) {
		if o.alwaysGrows(name) && o.suffices(name) {
			return name
		}
	}
	for _, name := range append([]string{lead}, t.Counters()...) {
		if t.MakeGrow(name) != "" && o.suffices(name) {
			return name
		}
	}
	return ""
}

// suffices reports whether the table needs no other column that grows, once this one does. The proof that a row of a gap is new takes
// two columns, and created_at is one of them.
func (o *outbox) suffices(column string) bool {
	return !o.recoversGaps() || column != o.table.CreatedName()
}

// isDefault reports whether a column orders the rows without a change of the file.
func (o *outbox) isDefault(column string) bool {
	return column == outboxsql.Seq && len(o.table.OrderBy) == 0
}

// index returns the statements for the index that polling or verification needs after the change, if it is missing.
// column is the one that will grow, and order the result of LedBy. Verification needs an index on column, and polling one in that order.
func (o *outbox) index(ctx context.Context, q outboxsql.Querier, column string, order []string) ([]string, error) {
	if !o.polled {
		if o.hasFullIndex(column) {
			return nil, nil
		}
		return outboxsql.IndexOn(ctx, q, o.table.Name, column)
	}
	if slices.Equal(order, o.order.Columns) { // a missing index is then a problem of its own
		return nil, nil
	}
	a, err := outboxsql.ReadAccess(ctx, q, o.table, order...)
	if err != nil {
		return nil, err
	}
	if a.Indexed && o.table.Due == "" { // with a due column, Indexed does not look at the column after it
		return nil, nil
	}
	return a.AddIndex, nil
}

// versionOrder returns the order by the aggregate's version if that would be exact and the present order is not, or else nil.
func (o *outbox) versionOrder() []string {
	t := o.table
	version := t.Binding.Field("version").Column
	usable := t.Has(version) && !t.GrowthOf(version).Nullable && t.CreatedName() != ""
	if !usable || t.Due != "" || !o.ordering().Lacking {
		return nil
	}
	return []string{version, t.CreatedName()}
}

func yamlOf(order []string) string {
	if len(order) == 1 {
		return config.InlineYAML(order[0])
	}
	return config.InlineYAML(order)
}
