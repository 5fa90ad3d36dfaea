package inprocess

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Explain returns what tidegate explain finds out about a row.
func Explain(t *testing.T, cfg *config.Config, ref string) (*explain.Explanation, error) {
	t.Helper()
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return explain.Row(t.Context(), src, ref)
}

// WantExplained explains a row and checks the state and the detail.
func WantExplained(t *testing.T, cfg *config.Config, ref, state, detail string) *explain.Explanation {
	t.Helper()
	x, err := Explain(t, cfg, ref)
	if err != nil {
		t.Fatalf("%s: %v", ref, err)
	}
	if x.State != state || !strings.Contains(x.Detail, detail) {
		t.Errorf("%s: %s, %s; want %s, %s", ref, x.State, x.Detail, state, detail)
	}
	return x
}

// WantAsStored compares the explained message with the stored one, except for headers that only the replication stream provides.
func WantAsStored(t *testing.T, e *Parking, x *explain.Explanation) {
	t.Helper()
	if len(x.Copies) != 1 || x.Message == nil {
		t.Fatalf("%+v", x)
	}
	stream, err := e.JS.Stream(t.Context(), x.Copies[0].Stream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := stream.GetMsg(t.Context(), x.Copies[0].Seq)
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{event.HeaderPosition, event.HeaderCommittedAt, event.HeaderLate} {
		m.Header.Del(h)
	}
	for _, h := range x.Message.Headers {
		if m.Header.Get(h.Name) != h.Value {
			t.Errorf("header %s: %q, stored is %q", h.Name, h.Value, m.Header.Get(h.Name))
		}
	}
	if len(m.Header) != len(x.Message.Headers) || m.Subject != x.Message.Subject || string(m.Data) != string(x.Message.Body) {
		t.Errorf("%+v, stored is %s %v %s", x.Message, m.Subject, m.Header, m.Data)
	}
}

// ExplainNewest returns what tidegate explain finds out about the newest row of a table.
func ExplainNewest(t *testing.T, src *source.Source, table string) (*explain.Explanation, error) {
	t.Helper()
	sql, err := explain.Connect(t.Context(), src)
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(t.Context(), sql)
	return explain.Newest(t.Context(), src, sql, table)
}
