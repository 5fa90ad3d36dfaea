package slotmonitor

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// isRefusal reports whether err says that a function is switched off, revoked, unsupported or missing.
func isRefusal(err error) bool {
	return pgerr.Is(err, pgerr.ObjectNotInPrerequisiteState, pgerr.InsufficientPrivilege, pgerr.FeatureNotSupported, pgerr.UndefinedFunction)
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
