package slotmonitor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// refusals are the codes of a function that is switched off, revoked, unsupported or missing.
var refusals = []string{"55000", "42501", "0A000", "42883"}

// view is ReadView. A source without a slot may be on a server that refuses the functions about WAL, and then sees no slots.
func (w *watcher) view(ctx context.Context, conn *pgx.Conn) (*View, error) {
	v, err := ReadView(ctx, conn)
	answer, answered := errors.AsType[*pgconn.PgError](err)
	if w.Slot != "" || !answered || !slices.Contains(refusals, answer.Code) {
		return v, err
	}

	if !w.saidHidden && !w.once {
		w.saidHidden = true
		w.Log.Info("the server does not show its WAL, so the slots of others are not watched", "error", err)
	}
	return &View{At: time.Now()}, nil
}
