package config_test

import (
	"strings"
	"testing"
)

func TestUnroutableOutboxesAreRefused(t *testing.T) {
	for yaml, want := range map[string]string{
		`outboxes: [{table: a.b, subject: "{column:topic...}"}]`:              "list them in streams[].subjects",
		`outboxes: [{table: a.b, format: cloudevents, headers: {ce-id: id}}]`: "is reserved",
		"outboxes: [{table: a.b}]\nstreams: [{name: S, subjects: [shop.>]}]":  "produces no subject of stream S",
	} {
		if got := problems(t, "postgres: {url: postgres://localhost/a}\n"+yaml); len(got) != 1 || !strings.Contains(got.Error(), want) {
			t.Errorf("%s: %v, want %s", yaml, got, want)
		}
	}
}
