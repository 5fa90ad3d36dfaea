package router

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// mapped returns an event whose column topic has this value, nil for NULL.
func mapped(t *testing.T, topic []byte, headers ...event.HeaderField) *event.Event {
	t.Helper()
	table := &event.Table{Name: "public.outbox", Kind: event.KindEvent, Carried: []string{"topic"}, Headers: headers}
	columns, row := []event.Column{{Name: "topic", TypeOID: 25}}, decoder.Tuple{{Kind: decoder.ValueText, Data: topic}}
	if topic == nil {
		row[0].Kind = decoder.ValueNull
	}
	for _, name := range []string{"id", "aggregate_type", "aggregate_id", "event_type", "payload"} {
		columns = append(columns, event.Column{Name: name, TypeOID: 25})
		row = append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte("a.b")})
	}
	columns, row = append(columns, event.Column{Name: "created_at", TypeOID: 1184}), append(row, decoder.Value{Kind: decoder.ValueNull})
	binding, err := table.BindColumns(columns)
	if err != nil {
		t.Fatal(err)
	}
	ev := &event.Event{}
	if err := binding.Fill(ev, row); err != nil {
		t.Fatal(err)
	}
	return ev
}

func TestColumnsBecomeTokens(t *testing.T) {
	for _, c := range []struct {
		template string
		topic    []byte
		want     string
	}{
		{"e.{column:topic}", []byte("shop.order"), "e.shop%2Eorder"},
		{"{column:topic...}", []byte("shop.order"), "shop.order"},
		{"e.v-{column:topic...}-w.z", []byte("a b.*.>"), "e.v-a%20b.%2A.%3E-w.z"},
		{"e.{column:topic...}", []byte(".a..$b."), "e.%.a.%.%24b.%"},
		{"e.{column:topic...}.{column:topic}", nil, "e.%.%"},
		{"e.{topic:topic...}", []byte("shop.order"), "e.shop.order"},
		{"e.{topic:topic...}.{topic:topic}", nil, "e.a.b.a%2Eb"},
		{"e.{topic:topic...}", []byte{}, "e.a.b"},
		{"{aggregate_type...}.{event_type...}.{aggregate_id}", nil, "a.b.a.b.a%2Eb"},
	} {
		ev := mapped(t, c.topic)
		if got := fill(t, newRoute(t, ev.Table, c.template), ev, nil).Subject; got != c.want {
			t.Errorf("%s with %q: %s, want %s", c.template, c.topic, got, c.want)
		}
	}
}

func TestSubjectsOfTheServerArePoison(t *testing.T) {
	for _, topic := range []string{"$JS.API.INFO", "_INBOX.a", "_INBOX_tidegate.app"} {
		ev := mapped(t, []byte(topic))
		err := newRoute(t, ev.Table, "{column:topic...}").Fill(&event.Message{}, ev, nil)
		if poison, ok := errors.AsType[*event.PoisonError](err); !ok || !strings.Contains(poison.Reason, topic) {
			t.Errorf("%s: %v", topic, err)
		}
	}
}

func TestMappedHeadersReplaceThoseOfTheRow(t *testing.T) {
	for want, topic := range map[string][]byte{"Content-Type=a/b Topic=x%0A": []byte("x\n"), "topic=1 TOPIC=2 Content-Type=a/b": nil} {
		ev := mapped(t, topic, event.HeaderField{Name: "CONTENT-type", Field: event.Field{Value: "a/b"}},
			event.HeaderField{Name: "Topic", Field: event.Field{Column: "topic"}})
		ev.Headers = []byte(`{"topic":1,"TOPIC":2,"content-type":"c/d"}`)
		var got []string
		for _, h := range fill(t, newRoute(t, ev.Table, "e"), ev, nil).Headers[5:] {
			got = append(got, h.Name+"="+h.Value)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("headers %q, want %s", got, want)
		}
	}
}

func TestCloudEventsAttributesAreEncoded(t *testing.T) {
	r, err := New(Config{Source: "app", Table: &event.Table{Name: "public.my box", Kind: event.KindEvent}, Subject: "e", Format: "cloudevents"})
	if err != nil {
		t.Fatal(err)
	}
	ev := order()
	ev.AggregateID, ev.Headers = []byte(`"ä" 1%`), []byte(`{"TraceParent":"00-1-2-01","content-type":"text/csv; charset=\"utf-8\""}`)
	m := fill(t, r, ev, nil)
	m.SetID(m.ID + ";at=1")
	for name, want := range map[string]string{
		"ce-id": "app/public.my%20box/3f9c;at=1", "ce-source": "/app/public.my%2520box", "ce-subject": "%22%C3%A4%22%201%25",
		"ce-time": "2026-11-30T21:53:39.123456Z", "ce-datacontenttype": "text/csv;charset=utf-8", "ce-traceparent": "00-1-2-01",
	} {
		if got := header(m, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	ev.Headers = []byte(`{"Content-Type":"application/cloudevents+json"}`)
	if m := fill(t, r, ev, nil); header(m, "ce-specversion") == "1.0" {
		t.Error("an event in structured mode is declared to be in binary mode")
	}
}

// A template is refused, or its subjects are valid, not the server's, and within Subjects.
func FuzzTemplate(f *testing.F) {
	f.Add("{column:topic...}", []byte("$JS..>"))
	f.Add("_IN{column:topic}.{partition:3}", []byte("BOX"))
	f.Add("e.{aggregate_id}x{event_type...}.{column:a. b}.z", []byte(".* \xff."))
	f.Fuzz(func(t *testing.T, template string, value []byte) {
		ev := mapped(t, value)
		ev.EventType, ev.AggregateID = value, value
		r, err := New(Config{Source: "app", Table: ev.Table, Subject: template})
		var m event.Message
		if err != nil || r.Fill(&m, ev, nil) != nil {
			return
		}
		for _, e := range r.subject {
			if e.token == column && !slices.Contains(Columns(template), e.text) {
				t.Errorf("Columns lacks %q", e.text)
			}
		}
		if slices.Contains(strings.Split(m.Subject, "."), "") || strings.ContainsAny(m.Subject, "*> \t\r\n\x00") || m.Subject[0] == '$' ||
			r.Open() && strings.HasPrefix(m.Subject, "_INBOX.") || event.IntersectSubjects([]string{r.Subjects()}, []string{m.Subject}) == nil {
			t.Errorf("subject %q, filter %q", m.Subject, r.Subjects())
		}
	})
}

func TestOwnCloudEventsHeadersAreKeptUnlessTheFormatSetsThem(t *testing.T) {
	ev := order()
	ev.Headers = []byte(`{"CE-type":"paid","ce-id":"e1"}`)
	m := fill(t, newRoute(t, outbox, "e"), ev, nil)
	m.SetID(m.ID + ";at=1")
	if header(m, "CE-type") != "paid" || header(m, "ce-id") != "e1" {
		t.Errorf("headers %v", m.Headers)
	}
	r, err := New(Config{Source: "app", Table: outbox, Subject: "e", Format: "cloudevents"})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Fill(new(event.Message), ev, nil); err == nil || !strings.Contains(err.Error(), `"CE-type" is not allowed with format`) {
		t.Errorf("with the format: %v", err)
	}
}

func TestAHeaderWithoutAValueDoesNotHideLaterOnes(t *testing.T) {
	ev := mapped(t, nil, event.HeaderField{Name: "A", Field: event.Field{Column: "topic"}}, event.HeaderField{Name: "B", Field: event.Field{Value: "b"}})
	ev.Headers, ev.Tracestate = []byte(`{"C":null,"D":"d"}`), []byte("s=1")
	m := fill(t, newRoute(t, ev.Table, "e"), ev, nil)
	if header(m, "B") != "b" || header(m, "D") != "d" || header(m, "tracestate") != "s=1" {
		t.Errorf("headers %v", m.Headers)
	}
}

func TestCloudEventsHaveTheRowsTimeAndAggregate(t *testing.T) {
	r, err := New(Config{Source: "app", Table: featureOutbox, Subject: "e", Format: "cloudevents"})
	if err != nil {
		t.Fatal(err)
	}
	ev := move()
	ev.Tracestate = []byte("s=1")
	m := fill(t, r, ev, nil)
	for name, want := range map[string]string{"ce-time": "2026-11-30T22:53:39.000005Z", "ce-partitionkey": "4471", "ce-type": "moved", "ce-tracestate": "s=1"} {
		if got := header(m, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestADepartureCannotChooseASubjectOfTheServer(t *testing.T) {
	ev := move()
	ev.RoutingKey, ev.PreviousKey = []byte("north"), []byte("_INBOX.a")
	r := newRoute(t, featureOutbox, "{routing_key...}")
	if _, err := r.Left(new(event.Message), fill(t, r, ev, nil), ev, nil); err == nil {
		t.Error("the subject is accepted")
	}
}
