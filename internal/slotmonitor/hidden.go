package slotmonitor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// isRefusal reports whether err says that a function is switched off, revoked, unsupported or missing.
func isRefusal(err error) bool {
	answer, answered := errors.AsType[*pgconn.PgError](err)
	return answered && slices.Contains([]string{"55000", "42501", "0A000", "42883"}, answer.Code)
}

// view is ReadView. A source without a slot may be on a server that refuses the functions about WAL, and then sees no slots.
func (w *watcher) view(ctx context.Context, conn *pgx.Conn) (*View, error) {
	v, err := ReadView(ctx, conn)
	if w.Slot != "" || !isRefusal(err) {
		return v, err
	}

	if !w.saidHidden && !w.once {
		w.saidHidden = true
		w.Log.Info("the server does not show its WAL, so the slots of others are not watched", "error", err)
	}
	return &View{At: time.Now()}, nil
}
