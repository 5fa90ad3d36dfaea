package detect

import (
	"regexp"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// modulithListeners holds the listener_id of externalized events before Spring Modulith 2.1, and since.
var modulithListeners = []string{
	"org.springframework.modulith.events.support.DelegatingEventExternalizer.externalize(java.lang.Object)",
	"org.springframework.modulith.events.support.EventExternalizerModuleListener.externalize(java.lang.Object)",
}

var idMember = regexp.MustCompile(`^\w+(Id|ID|_id)$`)

// modulith adjusts the guess for Spring Modulith's table, which has a row for each event and listener. Only the rows of the listener that
// externalizes events are published.
func modulith(g *guess) {
	g.share("listenerid", "externaliz", modulithListeners)
	// The rows show only the releases that have run so far. The filter must outlast an upgrade.
	listener := g.t.nameOf("listenerid")
	g.only[listener] = distinct(g.only[listener], modulithListeners)
	body := g.t.called("serializedevent")
	keys := slices.DeleteFunc(commonMembers(g.sample(body, documentRows)), func(name string) bool {
		return !idMember.MatchString(name) || among([]string{name}, idNames+" "+contextNames) != nil
	})
	if len(keys) == 1 { // a wrong key would reorder events
		g.Keys["columns.aggregate_id"] = field{Column: body.Name, Path: keys[0], Default: anyAggregate}
	}
	g.status = nil
	g.mark = g.modulithMark()
}

// modulithMark returns the mark of Spring Modulith's table. Since 2.0, the framework completes a row by setting both completion_date and
// status. Polling does that if status is the mark, which it can be only if it selects the rows that completion_date does.
func (g *guess) modulithMark() mark {
	date := g.t.called("completiondate")
	state := g.t.named("status", (*column).isText)
	if state == nil {
		return mark{Column: date.Name}
	}
	listener := g.t.called("listenerid")
	ours := isOneOf(listener, g.only[listener.Name])
	// The subquery looks beyond the sample: a row that it missed would be published again, or never.
	exists := func(condition string) bool {
		return g.tally.count("EXISTS (SELECT FROM "+outboxsql.Quote(g.Table)+" AS t WHERE "+outboxsql.And(ours, condition)+")") > 0
	}
	m := mark{Column: state.Name, Pending: []string{"PUBLISHED", "PROCESSING", "FAILED", "RESUBMITTED"}, Done: "COMPLETED", At: date.Name}

	// Releases before 2.0 write no status. NULL is pending, unless the application was upgraded and has left completed rows with it.
	upgraded := exists(isSet(state)) && exists(outboxsql.And(isOneOf(state, []string{event.Null}), isSet(date)))
	if !upgraded {
		m.Pending = append(m.Pending, nullOf(state)...)
	}
	disagree := exists("((" + isOneOf(state, m.Pending) + ") IS TRUE) = (" + isSet(date) + ")")
	advice := "run this, and then init again: " + alignStatus(g.Table, state, date)
	switch {
	case g.t.readErr != nil:
		advice = "run init again when the rows can be read."
	case !disagree:
		return m
	}
	g.note("Polling sets only " + date.Name + ", because the rows do not show that " + state.Name + " agrees with it. Spring Modulith 2 then takes " +
		"published rows for incomplete. To have both set, " + advice)
	return mark{Column: date.Name}
}

// alignStatus returns the statement that makes Spring Modulith's status agree with its completion date.
func alignStatus(table string, state, date *column) string {
	status := pgquote.Ident(state.Name)
	completed := pgquote.Ident(date.Name) + " IS NOT NULL"
	return "UPDATE " + outboxsql.Quote(table) + " SET " + status + " = CASE WHEN " + completed + " THEN 'COMPLETED' ELSE 'PUBLISHED' END" +
		" WHERE (" + status + " = 'COMPLETED') IS DISTINCT FROM (" + completed + ");"
}
