package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// followEvery is the interval of followAddress.
const followEvery = 10 * time.Second

// followAddress returns errorpolicy.ErrMoved if the server is read-only by default, and a new connection reaches another one. A switchover
// may retire a primary in that way, without ending its sessions. The setting alone proves nothing: a role or a full disk may be its cause.
func (c *chores) followAddress(ctx context.Context) error {
	if time.Since(c.followedAt) < followEvery {
		return nil
	}
	c.followedAt = time.Now()
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	var readOnly bool
	err := c.sql.QueryRow(ctx, "SELECT reset_val::bool FROM pg_settings WHERE name = 'default_transaction_read_only'").Scan(&readOnly)
	if err != nil {
		return fmt.Errorf("read default_transaction_read_only: %w", err)
	}
	if !readOnly {
		return nil
	}
	here, err := c.res.Source.ReadServer(ctx, c.sql)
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
		return errorpolicy.ErrMoved
	}
	return nil
}
