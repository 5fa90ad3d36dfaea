package source_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func TestUnnamedHeadersColumnGetsOneWarning(t *testing.T) {
	columns := []event.Column{{Name: "headers", TypeOID: pgtype.JSONBOID}, {Name: "created_at", TypeOID: pgtype.TimestamptzOID}}
	for name := range strings.FieldsSeq("id aggregate_type aggregate_id event_type payload") {
		columns = append(columns, event.Column{Name: name, TypeOID: pgtype.TextOID})
	}
	for mapping, want := range map[string]int{`{}`: 1, `{"id": "id"}`: 1, `{"headers": "headers"}`: 0, `{"headers": ""}`: 0} {
		cfg, _, err := config.Load(config.Options{Environ: []string{
			"TIDEGATE_POSTGRES_URL=postgres://localhost/app", `TIDEGATE_OUTBOXES=[{"table": "app.events", "columns": ` + mapping + `}]`,
		}})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		s, err := source.New(cfg, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		b, err := s.Outboxes[0].Table.BindColumns(columns)
		if err != nil {
			t.Fatal(err)
		}
		s.LogUnnamed(s.Outboxes[0], b)
		s.LogUnnamed(s.Outboxes[0], b)
		if got := strings.Count(log.String(), "level=WARN"); got != want {
			t.Errorf("columns %s: %d warnings, want %d:\n%s", mapping, got, want, &log)
		}
	}
}

func TestMissingDefaultColumnGetsOneWarning(t *testing.T) {
	var columns []event.Column
	for name := range strings.FieldsSeq("id renamed event_type payload") {
		columns = append(columns, event.Column{Name: name, TypeOID: pgtype.TextOID})
	}
	for mapping, want := range map[string]int{``: 1, `, "aggregate_id": "renamed"`: 0, `, "aggregate_id": ""`: 0} {
		cfg, _, err := config.Load(config.Options{Environ: []string{
			"TIDEGATE_POSTGRES_URL=postgres://localhost/app",
			`TIDEGATE_OUTBOXES=[{"table": "app.events", "columns": {"aggregate_type": {"value": "a"}, "created_at": ""` + mapping + `}}]`,
		}})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		s, err := source.New(cfg, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		b, err := s.Outboxes[0].Table.BindColumns(columns)
		if err != nil {
			t.Fatal(err)
		}
		s.LogUnnamed(s.Outboxes[0], b)
		s.LogUnnamed(s.Outboxes[0], b)
		if got := log.String(); strings.Count(got, "WARN") != want || strings.Count(got, "keys=aggregate_id ") != want {
			t.Errorf("%q: want %d warnings about aggregate_id, got %q", mapping, want, got)
		}
	}
}
