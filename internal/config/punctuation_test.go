package config_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestNamesInListsAreTakenAsWritten(t *testing.T) {
	cfg, origins := mustLoad(t, "tables: [{table: public.t, key: [007], columns: [2020, 1.50, true, 2020-01-01, {2021: 1e3}]}]\n"+
		"outboxes: [{table: public.o, order_by: [0x1], only: {2020: [a, null]}}]")
	table, o := cfg.Tables[0], cfg.Outboxes[0]
	got := fmt.Sprint(table.Key, table.Columns, table.PublishedName("1e3"), o.OrderBy, len(o.Only["2020"]), origins.Doubts())
	if want := "[007] [2020 1.50 true 2020-01-01 1e3]2021[0x1] 2 []"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRefusalNamesTheSlip(t *testing.T) {
	for yaml, want := range map[string]string{
		"log:\r\n  level: info\r\n# L\xe4nge":                           "invalid trailing UTF-8 octet\n    what to do: fix the YAML: save the file as UTF-8",
		"l\x00o\x00g\x00:\x00":                                          "control characters are not allowed\n    what to do: fix the YAML: save the file as UTF-8",
		"log:\r# \x1b":                                                  "control characters are not allowed",
		"tables: [{table: public.t, key: [null]}]":                      "null in quotes",
		"outboxes: [{table: public.o, only: {queue: orders, billing}}]": "a list needs brackets, like {queue: [orders, billing]}",
		"outboxes: [{table: public.o, order_by: a, b}]":                 "a list needs brackets",
		"streams:\n- name: S\n  subjects: a.>, b.>":                     "a list needs brackets",
		"source: {kind: “poll”}":                                        "curly quotes",
	} {
		if got := problems(t, yaml).Error(); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", yaml, got, want)
		}
	}
}

func TestDoubtfulPunctuationGetsAWarning(t *testing.T) {
	const outbox, table = "outboxes:\n- table: public.o\n  ", "tables:\n- table: public.t\n  "
	for _, c := range []struct{ yaml, key, reason string }{
		{outbox + "only:\n    queue: orders, billing", "outboxes[0].only.queue", "comma"},
		{outbox + "only:\n    queue:\n    - orders, billing", "outboxes[0].only.queue[0]", "comma"},
		{outbox + `only: {queue: ["orders, billing"], tenant: null}`, "", ""},
		{outbox + "published:\n    column: s\n    pending: new, retry\n    done: sent", "outboxes[0].published.pending", "comma"},
		{outbox + "order_by: a, b", "outboxes[0].order_by", "comma"},
		{outbox + "columns:\n    payload:\n      columns: a, b", "outboxes[0].columns.payload.columns", "comma"},
		{outbox + "headers:\n    Accept:\n      value: a, b", "", ""},
		{table + "columns: a, b", "tables[0].columns", "comma"},
		{"tables: [{table: public.t, columns: name, geometry}]", "tables[0].geometry", "without a value"},
		{outbox + "only: {queue: [“orders”]}", "outboxes[0].only", "curly"},
		{"nats: {token: ‘secret’}", "nats.token", "curly"},
		{outbox + `subject: "{aggregate_type}.{aggregate_id}"`, "outboxes[0].subject", "streams[].subjects"},
		{outbox + `subject: "{aggregate_type}.{aggregate_id}"` + "\nstreams: [{name: S, subjects: [a.>]}]", "", ""},
	} {
		_, origins := mustLoad(t, c.yaml)
		var keys []string
		for _, p := range origins.Doubts() {
			keys = append(keys, p.Key)
			if text := p.String() + p.Hint; !strings.Contains(text, c.reason) || !strings.Contains(p.Origin, "tidegate.yaml:") || strings.Contains(text, "secret") {
				t.Errorf("%q: %s", c.yaml, text)
			}
		}
		if !slices.Equal(keys, strings.Fields(c.key)) {
			t.Errorf("%q: warnings for %v, want %s", c.yaml, keys, c.key)
		}
	}
}
