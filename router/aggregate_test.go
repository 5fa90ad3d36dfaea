package router

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestAggregateSubjectsNameAllThatIsKnown(t *testing.T) {
	for _, tt := range []struct {
		template, id, want string
		own                bool
	}{
		{"o.{aggregate_type}.{aggregate_id}", "7", "o.order.7", true},
		{"o.{aggregate_id}.{event_type}", "a.*>", "o." + string(AppendToken(nil, []byte("a.*>"))) + ".*", true},
		{"o.{aggregate_id...}", "a.b", "o.a.b", true},
		{"o.{partition:1}.{aggregate_type}", "7", "o.0.order", false},
		{"o.{partition:16}", "foobar", "o.8", false},
		{"o.{event_type}-{aggregate_id}", "7", "o.*", false},
		{"o.{event_type...}.{aggregate_id}", "7", "o.>", false},
	} {
		r, err := New(Config{Source: "app", Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}, Subject: tt.template})
		if err != nil {
			t.Fatal(err)
		}
		if got, own := r.AggregateSubjects("order", tt.id); got != tt.want || own != tt.own {
			t.Errorf("%s: got %s, %t; want %s, %t", tt.template, got, own, tt.want, tt.own)
		}
	}
}

func TestAggregateSubjectsNameTheColumnsOfTheID(t *testing.T) {
	for _, tt := range []struct {
		template, id, want string
		own                bool
	}{
		{"o.{aggregate_id}", "{acme,1}", "o.{acme,1}", true},
		{"o.{column:tenant}.{column:job}", `{"a,\"}",1}`, `o.a,"}.1`, true},
		{"o.{column:tenant}.{column:job}", `{NULL,"NULL"}`, "o.%.NULL", true},
		{"o.{column:tenant}.{column:other}", "{acme,1}", "o.acme.*", false},
		{"o.{column:job}", "{acme,1}", "o.1", false},
	} {
		fields := map[string]event.Field{"aggregate_id": {Columns: []string{"tenant", "job"}}}
		table := &event.Table{Name: "public.outbox", Kind: event.KindEvent, Fields: fields, Carried: Columns(tt.template)}
		r, err := New(Config{Source: "app", Table: table, Subject: tt.template})
		if err != nil {
			t.Fatal(err)
		}
		if got, own := r.AggregateSubjects("order", tt.id); got != tt.want || own != tt.own {
			t.Errorf("%s: got %s, %t; want %s, %t", tt.template, got, own, tt.want, tt.own)
		}
	}
}
