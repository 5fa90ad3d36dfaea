package pgcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Backup copies the data folder of a stopped cluster. It replaces an earlier backup.
func (c *Cluster) Backup(ctx context.Context) error {
	return c.replace(ctx, c.DataDir(), c.backupDir())
}

// Restore replaces the data folder of a stopped cluster with the backup. With standby, the cluster starts as a standby
// without a primary, which pg_promote() turns into the primary of a new timeline.
func (c *Cluster) Restore(ctx context.Context, standby bool) error {
	if err := c.replace(ctx, c.backupDir(), c.DataDir()); err != nil || !standby {
		return err
	}
	return c.write("standby.signal", "")
}

// copyPrimary fills the data folder from the primary's backup. Like pg_basebackup, it does not copy replication slots.
func (c *Cluster) copyPrimary(ctx context.Context) error {
	if err := c.replace(ctx, c.options.StandbyOf.backupDir(), c.DataDir()); err != nil {
		return err
	}
	slots, err := filepath.Glob(filepath.Join(c.DataDir(), "pg_replslot", "*"))
	if err != nil {
		return err
	}
	for _, dir := range slots {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return c.write("standby.signal", "")
}

func (c *Cluster) backupDir() string { return filepath.Join(c.dir, "backup") }

func (c *Cluster) replace(ctx context.Context, from, to string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.PID() != 0 {
		return errors.New("copy data folder: the cluster runs")
	}
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "cp", "-a", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy data folder: %w: %s", err, out)
	}
	return nil
}
