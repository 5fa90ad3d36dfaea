package source

import (
	"context"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/process/waitlimit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CountAnswers lets waitlimit.WhileAnswered see the answers of NATS. conn must have no lasting subscription, whose messages would hide a silence.
func CountAnswers(ctx context.Context, conn *publish.Conn) {
	received := &conn.NATS().InMsgs // Stats takes a lock, which a write to a silent server holds
	waitlimit.Count(ctx, func() uint64 { return atomic.LoadUint64(received) })
}
