package detect

import (
	"regexp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// framework holds what the names and types of a framework's table do not show.
type framework struct {
	name    string
	columns string // folded names that identify the table
	adjust  func(*guess)
}

// frameworkOf returns the framework that has created a table, or nil.
// The first entry whose columns all exist wins, so its adjust can rely on them.
//
// The columns are those of these versions, or of shortly after: Axon 5.1 RC3, Brighter 10.7, CAP 10.0, Debezium 3.6 Beta2,
// django-outbox-pattern 3.1, eShop of January 2026, Eventuate of April 2026, Marten 9.29, MassTransit 8.5, Message DB 1.3,
// oagudo/outbox 1.0, Spring Modulith 2.1, Symfony Messenger 7.0 and watermill-sql 4.1.
func frameworkOf(t *relation) *framework {
	for _, f := range []framework{
		{"Axon", "globalindex eventidentifier aggregateidentifier payloadtype type", axon},
		{"Axon", "globalindex identifier aggregateidentifier aggregatesequencenumber type", axon5},
		{"CAP", "id name content added statusname", dotnetCAP},
		{"Debezium", "id aggregatetype aggregateid type tracingspancontext", debezium},
		{"django-jaiminho", "message function kwargs sentat", private("message", "pickled Python calls")},
		{"django-outbox-pattern", "destination body added expiresat retry status", djangoOutbox},
		{"eShop", "eventid eventtypename state timessent", eShop},
		{"Eventuate Tram", "id destination headers payload published creationtime", eventuate},
		{"gruelbox", "invocation nextattempttime blocked", private("invocation", "Java method calls")},
		{"Marten", "seqid streamid type tenantid mtdotnettype", marten},
		{"MassTransit", "sequencenumber messageid outboxid senttime body", massTransit},
		{"Message DB", "globalposition position streamname type data", messageDB},
		{"NServiceBus", "messageid dispatched persistenceversion operations", private("operations", "lists of NServiceBus's transport operations")},
		{"Spring Modulith", "listenerid serializedevent completiondate", modulith},
		{"Symfony Messenger", "id body headers queuename availableat deliveredat", symfony},
		{"Watermill", "offset uuid payload metadata", watermill},
		{"Wolverine", "ownerid destination deliverby body", private("body", "Wolverine's binary envelopes")},
	} {
		if every(strings.Fields(f.columns), func(name string) bool { return t.called(name) != nil }) {
			return &f
		}
	}
	return nil
}

func (g *guess) takeAsStore() {
	g.store, g.NotPolled = true, "it is an event store, whose rows must not be marked or deleted"
}

// nameOf returns the table's spelling of a folded name.
func (r *relation) nameOf(folded string) string { return r.called(folded).name() }

// private is for a framework whose bodies only it can read.
func private(payload, what string) func(*guess) {
	return func(g *guess) {
		g.payload, g.topic = g.t.called(payload), nil
		g.reject = "its rows are " + what + ", which tidegate cannot decode"
	}
}

func axon(g *guess) {
	g.aggregateType, g.headers = g.t.called("type"), nil // its metadata is often XML
	g.takeAsStore()
}

// axon5 is for the table of Axon 5, in which type is that of the event.
func axon5(g *guess) {
	g.id = g.t.called("identifier")
	g.version = g.t.named("aggregatesequencenumber", (*column).isInteger)
	g.takeAsStore()
}

// dotnetCAP maps the table of CAP. Polling sets only StatusName, and leaves ExpiresAt empty.
func dotnetCAP(g *guess) {
	g.Keys["columns.payload"] = field{Column: g.t.nameOf("content"), Path: "Value", Decode: "none"}
	g.Keys["columns.headers"] = field{Column: g.t.nameOf("content"), Path: "Headers"}
	g.extra["Content-Type"] = field{Value: "application/json"}
	g.mark = mark{Column: g.t.nameOf("statusname"), Pending: []string{"Scheduled"}, Done: "Succeeded", others: []string{"Delayed", "Queued", "Failed"}}

	const harm = "A slot publishes new Delayed rows at once, and polling leaves them out."
	if slices.Contains(g.sample(g.t.called("statusname"), labelRows), "Delayed") {
		g.confirm("due", "May delayed messages be published early, or never? The table has some. "+harm, "", "yes, the application no longer delays messages")
	} else {
		g.note(harm)
	}
}

func debezium(g *guess) {
	g.Keys["subject"] = "outbox.event.{aggregate_type}"
	g.extra["id"], g.extra["type"] = g.t.nameOf("id"), g.t.nameOf("type")
	g.note("By default, Debezium's extension deletes each row in the transaction that inserts it. Only a slot sees such rows; set rows: deleted for them.")
}

func djangoOutbox(g *guess) {
	if c := g.t.called("status"); c.isInteger() {
		g.mark = mark{Column: c.Name, Pending: []string{"1"}, Done: "2", others: []string{"-1"}}
	}
}

func eShop(g *guess) {
	if c := g.t.called("state"); c.isInteger() {
		g.mark = mark{Column: c.Name, Pending: []string{"0"}, Done: "2", others: []string{"1", "3"}}
	}
}

func eventuate(g *guess) {
	g.Keys["columns.aggregate_id"] = field{Column: g.t.nameOf("headers"), Path: "PARTITION_ID", Default: anyAggregate}
	g.Keys["columns.event_type"] = field{Column: g.t.nameOf("headers"), Path: "event-type", Default: anyEvent}
	if g.t.find((*column).isCounter) == nil {
		g.Keys["order_by"] = g.t.nameOf("id") // it begins with the time
	}
}

func marten(g *guess) {
	g.Keys["subject"] = "outbox.{column:" + g.t.nameOf("tenantid") + "}.{event_type}"
	g.takeAsStore()
	c := g.t.called("bdata")
	if c == nil {
		return
	}

	harm := "Events with a binary serializer are published with the body {}, because Marten keeps their data in " + c.Name + "."
	if g.payload != nil && g.tally.count(isSet(c)) > 0 {
		g.confirm("columns.payload", "May events be published without their data? The table has such events. "+harm, g.payload.Name, "yes, their body is {}")
	} else {
		g.note(harm)
	}
}

func massTransit(g *guess) {
	g.id = g.t.called("messageid")
	g.aggregateID = g.t.called("outboxid")
	g.Deletes = true
	if g.eventType == nil {
		g.topic = g.t.called("destinationaddress")
	}
	g.note("The body is MassTransit's envelope. For the message alone, set columns.payload: {column: " + g.t.nameOf("body") + ", path: message}.")
}

func messageDB(g *guess) {
	g.Keys["columns.aggregate_type"] = field{Column: g.t.nameOf("streamname"), Before: "-"}
	g.Keys["columns.aggregate_id"] = field{Column: g.t.nameOf("streamname"), After: "-", Default: anyAggregate}
	g.Keys["subject"] = "outbox.{aggregate_type}.{aggregate_id}"
	g.takeAsStore()
}

func symfony(g *guess) {
	g.mark = mark{} // delivered_at is a worker's lock
	g.Deletes = true

	g.aggregateID = g.t.called("queuename")
	g.Keys["columns.event_type"] = field{Column: g.t.nameOf("headers"), Path: "type", Default: anyEvent}
	g.Keys["order_by"] = []string{g.t.nameOf("availableat"), g.t.nameOf("id")}
	g.extra["Content-Type"] = field{Column: g.t.nameOf("headers"), Path: "Content-Type"}
	var own []string
	if g.Streamed { // a question would stop a source that runs
		own = []string{"outbox"}
	}
	g.share("queuename", "outbox|event", own)
}

func watermill(g *guess) {
	g.id = g.t.called("uuid")
	g.Keys["columns.aggregate_type"] = field{Value: strings.TrimPrefix(g.t.bareName(), "watermill_")}
	g.Keys["columns.event_type"] = field{Column: g.t.nameOf("metadata"), Path: "name", Default: anyEvent}
	g.forwarder()
	if c := g.t.called("transactionid"); c != nil {
		g.Keys["order_by"] = []string{c.Name, g.t.nameOf("offset")}
	}

	g.mark = mark{Column: g.t.nameOf("acked")}
	if g.mark.Column == "" {
		g.NotPolled = "its subscribers keep their offsets in another table, so its rows must not be marked or deleted"
	}
}

// share sets the filter of a table that the application also uses for its own work. folded names the column, which must exist. The filter gets
// the sampled values whose folded form matches pattern, except those like failed or dead letter. Without any, it gets own, the framework's usual
// values. If own is nil too, the user is asked.
func (g *guess) share(folded, pattern string, own []string) {
	c, wanted := g.t.called(folded), regexp.MustCompile(pattern)
	isOurs := func(v string) bool { return wanted.MatchString(fold(v)) && !neverTable.MatchString(words(v)) }
	values := g.sample(c, labelRows)
	ours, others := those(values, isOurs), except(values, isOurs)

	if len(ours) == 0 && own == nil {
		askShare(&g.Find, g.tally, c, others)
		return
	}
	if len(ours) == 0 {
		ours = slices.Clone(own)
		g.note("Check only: no row shows which " + c.Name + " is meant for other services, so the usual choice was taken. No other row is published.")
	}

	if len(others) > 0 {
		g.note("Rows whose " + c.Name + " is " + list(others) + " are not published. To publish them, add the value to only.")
	}
	slices.Sort(ours)
	g.only[c.Name] = ours
}

// askShare asks which value of a column selects the rows to publish.
func askShare(f *Find, counts tally, c *column, values []string) {
	q := config.Question{Key: "only", Text: "Which " + c.Name + " is meant for other services? The application's own work must stay in the table."}
	for _, v := range append(atMost(values, mostAnswers), "outbox") {
		rows := counts.count(isOneOf(c, []string{v}))
		q.Answers = append(q.Answers, config.Answer{Value: filter{c.Name: {v}}.value(), Meaning: v + " (" + rowsHave(rows) + " it)"})
	}
	f.ask(q)
}
