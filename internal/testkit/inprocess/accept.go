package inprocess

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
)

// CheckAccept compares PostgreSQL and NATS, and returns the findings to accept.
func CheckAccept(t *testing.T, cfg *config.Config) (*accept.Acceptance, error) {
	t.Helper()
	a, err := accept.Check(t.Context(), cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err == nil {
		t.Cleanup(a.Close)
	}
	return a, err
}

// AcceptAll accepts all findings, which must contain the text, and returns the ids of events that the database does not have.
func AcceptAll(t *testing.T, cfg *config.Config, wantText string) []string {
	t.Helper()
	a, err := CheckAccept(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	var found strings.Builder
	for _, f := range a.Findings {
		fmt.Fprintf(&found, "%s; lost: %s\n", f.What, f.Lost)
	}
	t.Log(found.String())
	if !strings.Contains(found.String(), wantText) {
		t.Fatalf("found %q, want %q", found.String(), wantText)
	}
	if err := a.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, e := range a.Events {
		ids = append(ids, e.MsgID)
	}
	return ids
}
