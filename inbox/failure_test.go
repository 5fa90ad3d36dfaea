package inbox_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
)

func TestTextOfAFailureGoesOnlyToTheTable(t *testing.T) {
	t.Parallel()
	const private = "ada@example.org"
	fail := func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
		switch events[0].AggregateID {
		case "panic":
			panic(private)
		case "sql":
			_, err := tx.Exec(ctx, "SELECT $1::text::int", private)
			return err
		}
		return errors.New(private)
	}

	e := newEnv(t, jetstream.StreamConfig{})
	e.publish(t, message("panic", 1), message("panic", 2), message("sql", 1), message("sql", 2), message("error", 1), message("error", 2))
	var log logBuffer
	c := e.consumerOn(t, inbox.PgxBatch(e.pool(t, e.url), fail), inbox.Config{Workers: 1, Attempts: 2, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	stop := start(t, c)
	for _, p := range awaitResting(t, c, 3) {
		if !strings.Contains(p.Error, private) {
			t.Errorf("the table has the error %q", p.Error)
		}
	}

	stop()
	if log.has(private) || !log.has("SQLSTATE 22P02") {
		t.Errorf("want the SQLSTATE without the text:\n%s", &log.text)
	}
}
