package router

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestSubjectFilterCoversTheTemplate(t *testing.T) {
	for _, c := range []struct {
		table      *event.Table
		subject    string
		resolution int
		want       string
	}{
		{outbox, "outbox.{aggregate_type}.{aggregate_id}", 8, "outbox.*.*"},
		{outbox, "outbox.p-{partition:16}.{event_type}", 8, "outbox.*.*"},
		{outbox, "a.{column:My Topic.*}.z", 8, "a.*.z"},
		{outbox, "a.{aggregate_type}.v-{event_type...}.z", 8, "a.*.>"},
		{outbox, "{column:topic...}", 8, ">"},
		{outbox, "fixed.subject", 8, "fixed.subject"},
		{outbox, "{aggregate_type}", 8, "*"},
		{outbox, "a.{aggregate_type}-{event_type}.z", 8, "a.*.z"},
		{featureOutbox, "geo.{collection}.{event_type}.{h3}", 8, "geo.*.*.*.*.*.*.*.*.*.*.*"},
		{featureOutbox, "{h3}.{feature_id}", 1, "*.*.*"},
		{featureOutbox, "geo.{h3}", 0, "geo.*"},
	} {
		r, err := New(Config{Source: "app", Table: c.table, Subject: c.subject, H3Resolution: c.resolution})
		if err != nil {
			t.Errorf("%s: %v", c.subject, err)
		} else if got := r.Subjects(); got != c.want {
			t.Errorf("%s: filter %s, want %s", c.subject, got, c.want)
		}
	}
}

func TestInvalidTemplatesAreRefusedWithAHint(t *testing.T) {
	for _, c := range []struct {
		table         *event.Table
		subject, want string
	}{
		{outbox, "o.{column:...}", "token {column:}: want the name of a column"},
		{outbox, "o.{partition:4...}", "token {partition:4...} has no dots to keep"},
		{outbox, "o.{agregate_id}", "unknown token {agregate_id}; did you mean {aggregate_id}? Available: {aggregate_type} {aggregate_id} {event_type} {partition:N} {column:Name}"},
		{featureOutbox, "o.{colection}", "unknown token {colection}; did you mean {collection}?"},
		{outbox, "o.{h3}", "token {h3} is only for an outbox of kind feature; use one of {aggregate_type} {aggregate_id} {event_type} {partition:N}"},
		{outbox, "o.{partition}", "unknown token {partition}; did you mean {partition:N}?"},
		{outbox, "o.{partition:N}", "token {partition:N}: want a number of partitions from 1 to 1048576, as in {partition:16}"},
		{outbox, "o.{partition:0}", "want a number of partitions"},
		{outbox, "o.{partition:1048577}", "want a number of partitions"},
		{outbox, "o.{}", "unknown token {}"},
		{outbox, "o.{event_type", `the { before "event_type" is not closed`},
		{outbox, "o.event_type}", "a } without a { before it"},
		{outbox, "", "it is empty"},
		{outbox, "o..{event_type}", "empty token: leading, trailing or double dot"},
		{outbox, ".o", "empty token: leading, trailing or double dot"},
		{outbox, "o.{event_type}.", "empty token: leading, trailing or double dot"},
		{outbox, "$JS.{event_type}", "subjects that begin with $ or _INBOX belong to the server"},
		{outbox, "_INBOX.x", "subjects that begin with $ or _INBOX belong to the server"},
		{outbox, "o.*", `'*' is not allowed in a subject`},
		{outbox, "o.>", `'>' is not allowed in a subject`},
		{outbox, "o o", `' ' is not allowed in a subject`},
		{outbox, "o\to", `'\t' is not allowed in a subject`},
		{outbox, "o\xff", `is not allowed in a subject`},
		{featureOutbox, "geo.a{h3}", "put a dot before and after it"},
		{featureOutbox, "geo.{h3}{feature_id}", "put a dot before and after it"},
	} {
		_, err := New(Config{Source: "app", Table: c.table, Subject: c.subject, H3Resolution: 8})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v, want %s", c.subject, err, c.want)
		} else if !strings.HasPrefix(err.Error(), "route outbox "+c.table.Name+": subject ") {
			t.Errorf("%q: error %v does not name the outbox", c.subject, err)
		}
	}
}

func TestInvalidRoutesAreRefused(t *testing.T) {
	for _, c := range []struct {
		config Config
		want   string
	}{
		{Config{Source: "app", Subject: "o"}, "no table is given"},
		{Config{Table: outbox, Subject: "o"}, "route outbox public.outbox: the source has no name"},
		{Config{Source: "app", Table: outbox, Subject: "o", H3Resolution: 16}, "h3_resolution 16: want 0 to 15"},
		{Config{Source: "app", Table: outbox, Subject: "o", H3Resolution: -1}, "h3_resolution -1: want 0 to 15"},
	} {
		if _, err := New(c.config); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: error %v, want %s", c.config, err, c.want)
		}
	}
}
