package pipeline

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A row that was read from its table has no position that could make its new id its own.
func TestRowWithoutAPositionIsNotRenamed(t *testing.T) {
	s := &Session{Log: slog.New(slog.DiscardHandler), Resources: &instance.Resources{}}
	delayed := 0
	s.Spawn = func(func(context.Context)) { delayed++ }
	r := &ordered.Row{Row: publish.Row{Stream: &publish.Stream{Name: "S"}}}
	r.Msg.ID = "app/t/1"

	if err := s.duplicateVerified(&ordered.DuplicateError{Row: r, Seq: 9}, false, nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	if r.Msg.ID != "app/t/1" || delayed != 1 {
		t.Errorf("the row has the id %s, and was delayed %d times", r.Msg.ID, delayed)
	}
}
