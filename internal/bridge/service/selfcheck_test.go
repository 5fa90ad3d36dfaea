package service

import (
	"context"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
)

func TestStatusShowsWhyEachOutboxIsNotVerified(t *testing.T) {
	var s selfCheck
	s.failed.Store(&map[string]error{"b": context.DeadlineExceeded})
	s.delay.Store(new("delayed"))

	var got []string
	for _, v := range s.complete([]records.Verification{{Table: "a"}, {Table: "b"}, {Table: "c", Reason: "recorded"}}) {
		got = append(got, v.Reason)
	}
	if want := []string{"delayed", records.VerifyFailed, "recorded"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
