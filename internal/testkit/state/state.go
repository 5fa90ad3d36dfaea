// Package state describes what NATS and a PostgreSQL database store, so that a test can show that a command changed nothing.
package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// Of returns one sorted line for each thing that the database and the JetStream account store.
// An empty postgresURL or a nil js leaves that side out. The role must be able to read every table.
// A running bridge changes its checkpoint and its slot, so stop it first.
func Of(t testing.TB, postgresURL string, js jetstream.JetStream) string {
	t.Helper()
	var lines []string
	if postgresURL != "" {
		lines = append(lines, ofPostgres(t, postgresURL)...)
	}
	if js != nil {
		lines = append(lines, ofNATS(t, js)...)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// Diff returns the lines that only before has, marked with "-", and those that only after has, marked with "+".
// It is empty if nothing changed.
func Diff(before, after string) string {
	return strings.Join(append(only("- ", before, after), only("+ ", after, before)...), "\n")
}

func only(mark, in, notIn string) (lines []string) {
	others := map[string]int{}
	for _, line := range strings.Split(notIn, "\n") {
		others[line]++
	}
	for _, line := range strings.Split(in, "\n") {
		if others[line]--; others[line] < 0 && line != "" {
			lines = append(lines, mark+line)
		}
	}
	return lines
}
