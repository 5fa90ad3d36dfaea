package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// followEvery is how often followAddress checks whether postgres.url leads to another server than the open connections, as after a
// switchover.
const followEvery = 10 * time.Second

// followAddress returns errorpolicy.ErrMoved if postgres.url has begun to lead to another server, so that the next session connects there.
//
// A switchover may make the old primary read-only by default, and leave its connections open. The poller would go on reading that server, and
// see no new row. The setting alone is no proof: it may also be set for the role, or because of a full disk. So if it is on,
// followAddress opens a new connection, and compares the two servers.
func (c *chores) followAddress(ctx context.Context) error {
	if time.Since(c.followedAt) < followEvery {
		return nil
	}
	c.followedAt = time.Now()
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	var readOnly bool
	err := c.db.QueryRow(ctx, "SELECT reset_val::bool FROM pg_settings WHERE name = 'default_transaction_read_only'").Scan(&readOnly)
	if err != nil {
		return fmt.Errorf("read default_transaction_read_only: %w", err)
	}
	if !readOnly {
		return nil
	}
	here, err := c.res.Source.ReadServer(ctx, c.db.Conn)
	if err != nil {
		return err
	}
	fresh, err := c.res.Source.ConnectSQL(ctx, "address")
	if err != nil {
		return nil // the open connections still work, and nothing shows that they are wrong
	}
	defer source.CloseSQL(ctx, fresh)
	there, err := c.res.Source.ReadServer(ctx, fresh)
	if err == nil && !there.Is(&here) {
		return fmt.Errorf("the server is read-only by default: %w", errorpolicy.ErrMoved)
	}
	return nil
}
