package testkit

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// newCluster does the same as pgcluster.New, but runs initdb only once.
func newCluster(ctx context.Context, o pgcluster.Options) (cluster *pgcluster.Cluster, err error) {
	if o.StandbyOf != nil || o.CopyOf != nil {
		return pgcluster.New(ctx, o)
	}
	if o.BinDir == "" {
		if o.BinDir, err = defaultBinDir(); err != nil {
			return nil, err
		}
	}
	if o.Template, err = clusterTemplate(ctx, o.BinDir); err != nil {
		return nil, err
	}
	if cluster, err = pgcluster.New(ctx, o); err != nil {
		return nil, err
	}
	if err := renewSystemID(cluster.DataDir()); err != nil {
		return nil, errors.Join(fmt.Errorf("renew system identifier: %w", err), cluster.Remove())
	}
	return cluster, nil
}

// defaultBinDir searches only once, because the search runs pg_config.
var defaultBinDir = sync.OnceValues(pgcluster.FindBinaries)

// makingTemplate keeps the tests of one binary from running initdb side by side.
var makingTemplate sync.Mutex

// clusterTemplate returns the data folder of a cluster that is never started. A copy takes a tenth of the CPU time of initdb.
func clusterTemplate(ctx context.Context, binDir string) (string, error) {
	makingTemplate.Lock()
	defer makingTemplate.Unlock()
	path, err := templatePath(binDir)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}

	cluster, err := pgcluster.New(ctx, pgcluster.Options{BinDir: binDir})
	if err != nil {
		return "", err
	}
	return path, errors.Join(saveTemplate(ctx, cluster.DataDir(), path), cluster.Remove())
}

// templatePath returns a path for each user and each build of PostgreSQL. It is beside the built programs, so the test
// binaries of a checkout share it. The go command skips a folder that begins with an underscore.
func templatePath(binDir string) (string, error) {
	server, err := os.Stat(filepath.Join(binDir, "postgres"))
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("_cluster-%d-%d-%d", os.Geteuid(), server.Size(), server.ModTime().UnixNano())

	if dir := os.Getenv(programsEnv); dir != "" {
		return filepath.Join(dir, name), nil
	}
	dir, err := keptDir()
	return filepath.Join(dir, name), err
}

// saveTemplate copies a data folder to a path, whole or not at all. If another test binary is faster, its copy stays.
func saveTemplate(ctx context.Context, dataDir, path string) error {
	draft := fmt.Sprint(path, ".", os.Getpid())
	defer os.RemoveAll(draft)
	args := []string{"-a", dataDir, draft}
	if runtime.GOOS == "linux" { // later copies then skip the unused WAL, which is a quarter of the folder
		args = append(args, "--sparse=always")
	}
	if out, err := exec.CommandContext(ctx, "cp", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("copy template of a cluster: %w: %s", err, out)
	}
	if err := os.Rename(draft, path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// renewSystemID gives a copy of a template a system identifier of its own, by which the bridge tells clusters apart. PostgreSQL has no
// command for that. The identifier is the first field of pg_control, and is repeated in the header of each WAL segment.
func renewSystemID(dataDir string) error {
	const offsetInSegment = 24
	controlPath := filepath.Join(dataDir, "global", "pg_control")
	control, err := os.ReadFile(controlPath)
	if err != nil {
		return err
	}
	// The checksum follows the fields, whose size depends on the version.
	castagnoli, size := crc32.MakeTable(crc32.Castagnoli), 8
	for crc32.Checksum(control[:size], castagnoli) != binary.NativeEndian.Uint32(control[size:]) {
		if size += 4; size+4 > len(control) {
			return errors.New("pg_control has no checksum")
		}
	}
	// The upper half is the time of initdb, and stays.
	binary.NativeEndian.PutUint64(control, binary.NativeEndian.Uint64(control)^uint64(rand.Uint32()))
	binary.NativeEndian.PutUint32(control[size:], crc32.Checksum(control[:size], castagnoli))
	if err := os.WriteFile(controlPath, control, 0o600); err != nil {
		return err
	}
	segments, err := filepath.Glob(filepath.Join(dataDir, "pg_wal", "0*"))
	if err != nil {
		return err
	}
	for _, path := range segments {
		segment, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = segment.WriteAt(control[:8], offsetInSegment)
		if err := errors.Join(err, segment.Close()); err != nil {
			return err
		}
	}
	return nil
}
