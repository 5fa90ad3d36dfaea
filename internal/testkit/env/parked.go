package env

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Parked returns the rows of a source in the bucket of parked rows, in every state, without their content.
func Parked(t testing.TB, natsURL, source string) []*parking.Row {
	t.Helper()
	conn := operator(t, natsURL)
	defer conn.Close()
	return listParked(t, conn, source)
}

func listParked(t testing.TB, conn *publish.Conn, source string) (rows []*parking.Row) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool {
		var err error
		rows, err = parking.List(t.Context(), conn, source)
		if class, _ := publish.Classify(err); err != nil && class != publish.Transient {
			t.Fatal(err)
		}
		return err == nil // a bucket does not respond while its replicas elect a leader
	}, "the bucket of parked rows can be read")
	return rows
}

// RequestParked asks the bridge to retry or discard the unresolved rows that choose selects, and waits for the answer. If
// the bridge refuses a row, the row's state shows it.
func RequestParked(t testing.TB, natsURL, source string, what parking.Action, choose func(*parking.Row) bool) {
	t.Helper()
	conn := operator(t, natsURL)
	defer conn.Close()
	rows, err := parking.List(t.Context(), conn, source)
	if err != nil {
		t.Fatal(err)
	}
	var refs []parking.Ref
	for _, r := range rows {
		if r.State.Unresolved() && choose(r) {
			refs = append(refs, r.Ref())
		}
	}
	if len(refs) == 0 {
		t.Fatalf("no row to %s among %d in the bucket", what, len(rows))
	}
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(time.Minute))
	defer cancel()
	requests, err := parking.Ask(ctx, conn, source, what, refs)
	for _, r := range requests {
		err = errors.Join(err, r.Wait(ctx, nil))
	}
	if err != nil {
		t.Fatalf("%s %d parked rows: %v", what, len(refs), err)
	}
}

func operator(t testing.TB, natsURL string) *publish.Conn {
	t.Helper()
	conn, err := publish.Connect(t.Context(), publish.Config{Name: "operator", URL: natsURL}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}
