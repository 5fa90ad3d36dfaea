package testkit

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// templates holds a cluster that is never started for each folder of programs. A copy takes a tenth of the CPU time of initdb.
var templates struct {
	sync.Mutex
	byBinDir map[string]*pgcluster.Cluster
}

// newCluster does the same as pgcluster.New, but runs initdb only once in a test binary.
func newCluster(ctx context.Context, o pgcluster.Options) (cluster *pgcluster.Cluster, err error) {
	if o.StandbyOf != nil || o.CopyOf != nil {
		return pgcluster.New(ctx, o)
	}
	if o.CopyOf, err = clusterTemplate(ctx, o.BinDir); err != nil {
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

func clusterTemplate(ctx context.Context, binDir string) (*pgcluster.Cluster, error) {
	templates.Lock()
	defer templates.Unlock()
	if cluster := templates.byBinDir[binDir]; cluster != nil {
		return cluster, nil
	}
	cluster, err := pgcluster.New(ctx, pgcluster.Options{BinDir: binDir})
	if err != nil {
		return nil, err
	}
	shared.add(cluster.Remove)
	if err := cluster.Backup(ctx); err != nil {
		return nil, err
	}
	if templates.byBinDir == nil {
		templates.byBinDir = map[string]*pgcluster.Cluster{}
	}
	templates.byBinDir[binDir] = cluster
	return cluster, nil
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
