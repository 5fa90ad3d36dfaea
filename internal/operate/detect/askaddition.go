package detect

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// askAdditions asks about the harms that only another column prevents. A question would stop a source that runs, so that gets a note, or the
// warning of doctor. It runs after all keys are set.
func askAdditions(ctx context.Context, conn *pgx.Conn, g *guess) {
	t, err := outboxsql.Open(ctx, conn, pollingSpec(g))
	if err != nil {
		g.noteFailure("Its order and its ids were not checked", err)
		return
	}

	const repeats = "Its rows have serial ids and no time. After a restore or RESTART IDENTITY, consumers take new events for duplicates."
	switch mayRepeat := g.id.isInteger() && t.CreatedName() == ""; {
	case mayRepeat && g.Published:
		g.note(repeats + " tidegate doctor prints the fix.")
	case mayRepeat:
		name := t.FreeName("created_at")
		g.ask(config.Question{
			Key:  "columns.created_at",
			Text: "May the table get a column for the time of the insert? " + repeats,
			Answers: []config.Answer{
				{Value: name, Meaning: "yes, add " + name, SQL: outboxsql.AddCreated(g.Table, name) + ";"},
				{Value: "", Meaning: "no, and an event whose id was used before may be lost"},
			},
		})
	}

	// A slot sends new rows in commit order, and a new column cannot order the existing ones.
	order, _ := t.Order() // a table without any is NotPolled
	isAsked := slices.ContainsFunc(g.forPolling, func(q config.Question) bool { return q.Key == "order_by" })
	mayBeNewlyPolled := g.NotPolled == "" && !g.Polled
	if order.Doubt() == "" || !mayBeNewlyPolled || isAsked {
		return
	}
	name := t.FreeName(outboxsql.Seq)
	add := "yes, add " + name
	if g.Due != "" { // it comes first in the order
		add += ", and write NULL to " + g.Due + " in rows without a delay (tidegate doctor says how)"
	}
	g.forPolling = append(g.forPolling, config.Question{
		Key:  "order_by",
		Text: "May the table get a column that numbers its rows? Without it, polling can publish an aggregate's events out of order, because " + order.Doubt() + ".",
		Answers: []config.Answer{
			{Value: oneOrList(order.LedBy(name)), Meaning: add, SQL: outboxsql.AddColumn(g.Table, name) + ";"},
			{Value: oneOrList(order.Columns), Meaning: "no, and events may be out of order"},
		},
	})
}

// pollingSpec returns as much of the polled outbox as decides its order and the keys of its rows.
func pollingSpec(g *guess) outboxsql.Spec {
	polled := g.For(true)
	columns := event.Columns{ID: g.id.Name, Payload: g.id.Name}
	if g.Keys["columns.created_at"] != "" {
		columns.CreatedAt = g.created.name()
	}
	if g.Kind == "event" {
		columns.Version = g.version.name()
	}

	s := outboxsql.Spec{Table: &event.Table{Name: g.Table, Kind: event.KindEvent, Columns: columns}, Due: g.Due}
	switch order := polled.Keys["order_by"].(type) {
	case string:
		s.OrderBy = []string{order}
	case []string:
		s.OrderBy = order
	}
	return s
}

func oneOrList(names []string) any {
	if len(names) == 1 {
		return names[0]
	}
	return names
}
