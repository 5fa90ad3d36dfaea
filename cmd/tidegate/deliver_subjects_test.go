package main

import (
	"slices"
	"testing"
)

func TestSubjectsOfDeliverCanHaveCommas(t *testing.T) {
	got := splitSubjects([]string{"outbox.a.>,outbox.b.*", "outbox.O'Neil%2C%20Ltd.>, outbox.%252C.>"})
	if want := []string{"outbox.a.>", "outbox.b.*", "outbox.O'Neil,%20Ltd.>", "outbox.%252C.>"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
