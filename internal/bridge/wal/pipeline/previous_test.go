package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/router"
	"github.com/tidegate-cdc/tidegate/slot"
)

// fullRelation is public.features with replica identity full.
var fullRelation = func() *decoder.Relation {
	rel := textRelation(3, "features", "id", "version", "geom")
	rel.ReplicaIdentity = 'f'
	for i := range rel.Columns {
		rel.Columns[i].Key = true
	}
	return rel
}()

// null is NULL in the text that feature parses.
const null = "null"

// feature returns a row of fullRelation from its text "id version geometry", or nil for "". A value "=" is unchanged and was not sent.
func feature(text string) decoder.Tuple {
	if text == "" {
		return nil
	}
	row := tuple(strings.Fields(text)...)
	for i := range row {
		switch string(row[i].Data) {
		case null:
			row[i] = decoder.Value{Kind: decoder.ValueNull}
		case "=":
			row[i] = decoder.Value{Kind: decoder.ValueUnchanged}
		}
	}
	return row
}

// change sends the change of a feature from one row to another. An empty from makes it an insert, an empty to makes it a delete.
func (s featureReceiver) change(from, to string) {
	s.t.Helper()
	m := &decoder.Message{Kind: decoder.KindUpdate, Relation: fullRelation, OldKind: decoder.OldFull, Old: feature(from), New: feature(to)}
	switch {
	case from == "":
		m.Kind, m.OldKind = decoder.KindInsert, decoder.OldNone
	case to == "":
		m.Kind = decoder.KindDelete
	}
	s.handle(m)
}

// moves returns the rows that the receiver passed on, each as "previous geometry>geometry". "-" means that there is no previous
// geometry, and "?" that the geometry is looked up.
func (s featureReceiver) moves() string {
	var all []string
	for _, it := range s.items() {
		if it.Row == nil {
			continue
		}
		text := func(s *features.Version, none string) string {
			switch {
			case s == nil:
				return none
			case s.Geometry == nil:
				return null
			}
			return string(s.Geometry)
		}
		all = append(all, text(it.Row.Previous, "-")+">"+text(it.Row.Geometry, "?"))
		s.budget.Finish(it.Row.Pub.Size)
	}
	return strings.Join(all, " ")
}

func TestEventHasThePreviouslyPublishedGeometry(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(featureReceiver)
		want string
	}{
		"change first": {func(s featureReceiver) { s.change("a 1 A", "a 2 B"); s.emit("a", "2") }, "A>B"},
		"event first":  {func(s featureReceiver) { s.emit("a", "2"); s.change("a 1 A", "a 2 B") }, "A>B"},
		"changed three times, one event": {func(s featureReceiver) {
			s.change("a 1 A", "a 1 B")
			s.change("a 1 B", "a 2 B")
			s.change("a 2 B", "a 3 C")
			s.emit("a", "3")
		}, "A>C"},
		"changed again after an event": {func(s featureReceiver) {
			s.change("a 1 A", "a 2 B")
			s.emit("a", "2")
			s.change("a 2 B", "a 3 C")
			s.change("a 3 C", "a 4 D")
			s.emit("a", "4")
		}, "A>B B>D"},
		"both events first": {func(s featureReceiver) {
			s.emit("a", "2")
			s.emit("a", "3")
			s.change("a 1 A", "a 2 B")
			s.change("a 2 B", "a 3 C")
		}, "A>B B>C"},
		"id unchanged and not sent": {func(s featureReceiver) { s.change("a 1 A", "= 2 B"); s.emit("a", "2") }, "A>B"},
		"the same geometry":         {func(s featureReceiver) { s.change("a 1 A", "a 2 A"); s.emit("a", "2") }, "->A"},
		"moved there and back":      {func(s featureReceiver) { s.change("a 1 A", "a 2 B"); s.change("a 2 B", "a 3 A"); s.emit("a", "3") }, "->A"},
		"new": {func(s featureReceiver) {
			s.change("", "a 1 A")
			s.change("a 1 A", "a 2 B")
			s.emit("a", "2")
			s.change("a 2 B", "a 3 C")
			s.emit("a", "3")
		}, "->B B>C"},
		"geometry added":          {func(s featureReceiver) { s.change("a 1 null", "a 2 B"); s.emit("a", "2") }, "null>B"},
		"geometry removed":        {func(s featureReceiver) { s.change("a 1 A", "a 2 null"); s.emit("a", "2") }, "A>null"},
		"deleted":                 {func(s featureReceiver) { s.change("a 1 A", ""); s.emit("a", "2") }, "A>?"},
		"deleted after its event": {func(s featureReceiver) { s.emit("a", "1"); s.change("a 1 A", "") }, "A>?"},
		"moved and deleted": {func(s featureReceiver) {
			s.change("a 1 A", "a 2 B")
			s.emit("a", "2")
			s.change("a 2 B", "")
			s.emit("a", "3")
		}, "A>B B>?"},
		"changed without event, deleted": {func(s featureReceiver) { s.change("a 1 A", "a 2 B"); s.change("a 2 B", ""); s.emit("a", "3") }, "A>?"},
		"inserted and deleted":           {func(s featureReceiver) { s.change("", "a 1 A"); s.change("a 1 A", ""); s.emit("a", "2") }, "->?"},
		"deleted without geometry":       {func(s featureReceiver) { s.change("a 1 null", ""); s.emit("a", "2") }, "->?"},
		"to another partition":           {func(s featureReceiver) { s.change("a 1 A", ""); s.change("", "a 2 B"); s.emit("a", "2") }, "A>B"},
		"another id": {func(s featureReceiver) {
			s.change("a 1 A", "b 2 B")
			s.emit("b", "2")
			s.emit("a", "2")
		}, "->B A>?"},
		"event of a version that was not written": {func(s featureReceiver) { s.change("a 1 A", "a 2 B"); s.emit("a", "9") }, "->?"},
		"old row has only the key":                {func(s featureReceiver) { s.change("a null null", "a 2 B"); s.emit("a", "2") }, "->B"},
		"a change was too large": {func(s featureReceiver) {
			s.change("a 1 A", "a 2 B")
			_ = s.Oversize(&slot.TooLargeError{Relation: fullRelation, Update: true})
			s.change("a 2 B", "a 3 C")
			s.emit("a", "3")
		}, "->C"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFeatureReceiver(t)
			s.begin()
			c.do(s)
			s.commit()
			if got := s.moves(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			s.begin()
			s.change("a 5 E", "a 6 F")
			s.emit("a", "6")
			s.commit()
			if got := s.moves(); got != "E>F" {
				t.Errorf("next transaction: got %q", got)
			}
			if used := s.budget.Used(); used != 0 {
				t.Errorf("%d bytes are still in use", used)
			}
		})
	}
}

func TestPreviousGeometryNeedsReplicaIdentityFull(t *testing.T) {
	s := newFeatureReceiver(t)
	s.begin()
	s.update("a", "2", "B")
	s.emit("a", "2")
	s.update("a", "3", "C")
	s.emit("a", "3")
	if got := s.moves(); got != "->B ->C" {
		t.Errorf("got %q", got)
	}
}

// Subscribers of one outbox have not received what another outbox published.
func TestPreviousGeometryIsTrackedPerOutbox(t *testing.T) {
	s := newFeatureReceiver(t)
	first := s.outboxes["public.events"]
	table := *first.Table
	table.Name = "public.others"
	s.outboxes[table.Name] = &source.Outbox{Table: &table, Features: first.Features, Places: first.Places, FeatureTable: first.FeatureTable}
	s.begin()
	s.change("a 1 A", "a 2 B")
	s.emit("a", "2")
	s.change("a 2 B", "a 3 C")
	s.insertEvent(textRelation(5, "others", "id", "feature_id", "feature_version", "event_type"), "a", "3")
	s.emit("a", "3")
	if got := s.moves(); got != "A>B A>C B>C" {
		t.Errorf("got %q", got)
	}
}

// positionBefore returns the highest position before p.
func positionBefore(p event.Position) event.Position {
	if p.Index == 0 {
		p.Commit--
	}
	p.Index--
	return p
}

// A session may begin in the middle of a transaction. Rows that the slot sends again must become the same messages.
func TestResentEventKeepsItsPreviousGeometry(t *testing.T) {
	for stored, want := range []string{"A>B B>C C>D", "B>C C>D", "C>D", ""} {
		s := newFeatureReceiver(t)
		s.storedUpTo = positionBefore(event.Position{Timeline: 1, Commit: 0x1100, Index: uint32(stored)})
		s.begin()
		s.emit("a", "2")
		s.change("a 1 A", "a 2 B")
		s.change("a 2 B", "a 3 C")
		s.emit("a", "3")
		s.change("a 3 C", "a 4 D")
		s.emit("a", "4")
		s.commit()
		if got := s.moves(); got != want {
			t.Errorf("after %d stored rows: %q, want %q", stored, got, want)
		}
		if used := s.budget.Used(); used != 0 {
			t.Errorf("after %d stored rows, %d bytes are still in use", stored, used)
		}
	}
}

func TestPreviousGeometriesUseBoundedMemory(t *testing.T) {
	s := newFeatureReceiver(t)
	large := strings.Repeat("0", 2000)
	s.begin()
	for i := range 5_000 {
		s.change(fmt.Sprint(i, " 1 A", large), fmt.Sprint(i, " 2 B", large))
		s.change(fmt.Sprint(i, " 2 B", large), fmt.Sprint(i, " 3 C", large))
		s.emit(fmt.Sprint(i), "3")
		if got := s.moves(); got != "A"+large+">C"+large {
			t.Fatalf("event %d: %.10s", i, got)
		}
		if used, most := s.budget.Used(), s.budget.Limit/8; used > most {
			t.Fatalf("%d bytes are in use, at most %d are allowed", used, most)
		}
	}
	s.commit()
	if used := s.budget.Used(); used != 0 {
		t.Errorf("%d bytes are still in use", used)
	}
}

// Two points in PostgreSQL's text form, and the cell of the first.
const (
	berlinPoint, parisPoint = "0101000020E61000008FC2F5285CCF2A403333333333434A40", "0101000020E6100000CDCCCCCCCCCC0240CDCCCCCCCC6C4840"
	berlinCell              = "881f1d4891fffff"
)

// withMovedRow sends the event of a feature that moved from Berlin to Paris through a receiver and a transformer, and calls check with
// its row. maxBytes limits the size of its geometries.
func withMovedRow(t *testing.T, maxBytes int, check func(*inflight.Row)) {
	t.Helper()
	l, s := newTestPipeline(t), newFeatureReceiver(t)
	l.transformer = newTestTransformer(s.testReceiver, l.out)
	l.transformer.Builder.ReadLimits = nil // the stream's own limit would count as a raised maxBytes
	var err error
	if l.transformer.Lookup, err = lookup.New("postgres://nobody@127.0.0.1:1/nowhere", "", nil, pgsession.Unlimited(), discard); err != nil { // points need no server
		t.Fatal(err)
	}
	o := s.outboxes["public.events"]
	if o.Route, err = router.New(router.Config{Source: "app", Table: o.Table, Subject: "outbox.{h3}", H3Resolution: 8}); err != nil {
		t.Fatal(err)
	}
	o.Table.Columns.PreviousRoutingKey = "previous_routing_key"
	o.Stream, o.Features.MaxBytes = l.outboxes["public.outbox"].Stream, maxBytes
	l.testReceiver = s.testReceiver
	l.begin()
	s.change("a 1 "+berlinPoint, "a 2 "+parisPoint)
	s.emit("a", "2")
	l.commit()
	items := l.items()
	r := items[0].Row
	r.Event.XID = 0 // there is no transaction to wait for
	if _, err := l.transformer.Prepare(t.Context(), items); err != nil {
		t.Fatal(err)
	}
	if r.Unpublishable != nil || r.Pub.First == nil {
		t.Fatalf("%+v, %v", r.Pub, r.Unpublishable)
	}
	if used := l.budget.Used(); used != r.Pub.Size || used < r.Memory() {
		t.Errorf("the row holds %d bytes and counts %d, the budget %d", r.Memory(), r.Pub.Size, used)
	}
	check(r)
	l.pool.Put(r)
	l.begin()
	s.change("b 1 "+parisPoint, "b 2 "+parisPoint)
	s.emit("b", "2")
	l.commit()
	items = l.items()
	next := items[0].Row
	next.Event.XID = 0
	if _, err := l.transformer.Prepare(t.Context(), items); err != nil || next != r || next.Pub.First != nil || strings.Contains(string(next.Pub.Msg.Body), `"previous"`) {
		t.Errorf("the next row that uses this memory has the previous geometry of this one: %s, %v", next.Pub.Msg.Body, err)
	}
}

func TestPreviousGeometryIsOmittedBeforeTheCurrentOne(t *testing.T) {
	const current, previous = `"geometry":{"type":"Point","coordinates":[2.35,48.85]},`, `"previous":{"routing_key":"881f1d4891fffff","bbox":[13.405,52.525,13.405,52.525],"geometry":`
	for maxBytes, want := range map[int]string{
		1000: `{"type":"Point","coordinates":[13.405,52.525]}}}`,
		60:   `null}}`,
	} {
		var body string
		withMovedRow(t, maxBytes, func(r *inflight.Row) { body = string(r.Pub.Msg.Body) })
		if !strings.Contains(body, current) || !strings.HasSuffix(body, previous+want) {
			t.Errorf("with at most %d bytes: %s", maxBytes, body)
		}
	}
}

// A parked row keeps only the cell of its feature's previous geometry, and only until the message to that cell is stored.
func TestParkedRowKeepsThePreviousCellUntilItIsPublished(t *testing.T) {
	withMovedRow(t, 1000, func(r *inflight.Row) {
		for published, want := range map[bool]string{false: berlinCell, true: ""} {
			r.Pub.Begun = published
			columns, values := r.Content()
			binding, err := r.Outbox.Table.BindColumns(columns)
			if err != nil {
				t.Fatal(err)
			}
			var again event.Event
			if err := binding.Fill(&again, values); err != nil || string(again.PreviousKey) != want {
				t.Errorf("published %v: previous key %q, %v", published, again.PreviousKey, err)
			}
		}
	})
}
