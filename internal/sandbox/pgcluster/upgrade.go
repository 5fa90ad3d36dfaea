package pgcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Upgrade moves a stopped cluster's data into a new cluster with pg_upgrade, as an upgrade to another major version
// would. The version stays the same. The new cluster has another system identifier, and before PostgreSQL 17 it has no
// slots.
func (c *Cluster) Upgrade(ctx context.Context) error {
	old := filepath.Join(c.dir, "old")
	if err := os.Rename(c.DataDir(), old); err != nil {
		return err
	}
	if err := c.makeData(ctx); err != nil {
		return err
	}
	if err := c.writeFiles(); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, "pg_upgrade"), "--username="+Superuser, "--socketdir="+c.dir, "--no-sync",
		"--old-bindir="+c.bin, "--new-bindir="+c.bin, "--old-datadir="+old, "--new-datadir="+c.DataDir())
	cmd.Dir, cmd.Env, cmd.SysProcAttr = c.dir, c.environment(), c.owner.attributes()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("pg_upgrade: %w: %s", err, out)
	}
	return os.RemoveAll(old)
}
