// Package pgcluster creates throwaway PostgreSQL clusters from the installed programs. Each has one folder and one
// postmaster, a child process that listens on loopback only. Remove ends the processes and deletes the folder. The same
// happens if this process ends without calling it.
package pgcluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

// Superuser is the user that owns every cluster.
const Superuser = "postgres"

// Cluster is one PostgreSQL cluster. Its methods may be called by several goroutines.
type Cluster struct {
	bin     string
	dir     string
	owner   *owner
	leash   *reaper.Leash
	options Options

	port    atomic.Int32
	process atomic.Pointer[postmaster] // the latest one

	mu         sync.Mutex // held while the cluster starts or stops
	conf       map[string]string
	wasStarted bool
}

// New creates a cluster without starting it. ctx bounds initdb.
func New(ctx context.Context, options Options) (*Cluster, error) {
	bin := options.BinDir
	if options.StandbyOf != nil {
		bin = options.StandbyOf.bin
	}
	if bin == "" {
		found, err := FindBinaries()
		if err != nil {
			return nil, err
		}
		bin = found
	}

	owner, err := findOwner()
	if err != nil {
		return nil, err
	}
	dir, err := owner.makeDir("tidegate-pg-")
	if err != nil {
		return nil, err
	}
	held, err := reaper.Hold(dir)
	if err != nil {
		os.Remove(dir)
		return nil, err
	}

	c := &Cluster{bin: bin, dir: dir, owner: owner, leash: held, options: options, conf: options.settings()}
	if err := c.fill(ctx); err != nil {
		return nil, errors.Join(err, c.Remove())
	}
	return c, nil
}

// fill writes the contents of the cluster's folder.
func (c *Cluster) fill(ctx context.Context) error {
	port, err := FreePort()
	if err != nil {
		return err
	}
	c.port.Store(int32(port))
	makeData := c.makeData
	if c.options.StandbyOf != nil {
		makeData = c.copyPrimary
	} else if from := c.options.CopyOf; from != nil {
		makeData = func(ctx context.Context) error { return c.replace(ctx, from.backupDir(), c.DataDir()) }
	} else if from := c.options.Template; from != "" {
		makeData = func(ctx context.Context) error { return c.replace(ctx, from, c.DataDir()) }
	}
	if err := makeData(ctx); err != nil {
		return err
	}
	return c.writeFiles()
}

// Remove stops the cluster immediately and deletes its folder. Further calls do nothing.
func (c *Cluster) Remove() error {
	ctx, cancel := context.WithTimeout(context.Background(), removeTimeout)
	defer cancel()
	_, stopErr := c.Stop(ctx, Immediate)
	if err := c.leash.Release(); err != nil {
		return err
	}
	return stopErr
}

// DataDir returns the path of the data folder.
func (c *Cluster) DataDir() string { return filepath.Join(c.dir, "data") }

// Port returns the loopback port. It does not change after the first start.
func (c *Cluster) Port() int { return int(c.port.Load()) }

// URL returns the address at which the superuser connects to a database over TCP.
func (c *Cluster) URL(database string) string {
	user := url.User(Superuser)
	if c.options.Password != "" {
		user = url.UserPassword(Superuser, c.options.Password)
	}
	mode := "disable"
	if c.options.TLS != nil {
		mode = "require"
	}
	u := url.URL{
		Scheme: "postgres", User: user, Host: "127.0.0.1:" + strconv.Itoa(c.Port()), Path: "/" + database,
		RawQuery: "sslmode=" + mode,
	}
	return u.String()
}

// Connect connects as superuser over the Unix socket, which needs neither a password nor TLS.
func (c *Cluster) Connect(ctx context.Context, database string) (*pgx.Conn, error) {
	return pgx.Connect(ctx, fmt.Sprintf("host=%s port=%d user=%s dbname=%s sslmode=disable", c.dir, c.Port(), Superuser, database))
}

// Log returns what the cluster has logged so far.
func (c *Cluster) Log() string {
	text, err := os.ReadFile(c.logPath())
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func (c *Cluster) logPath() string { return filepath.Join(c.dir, "postgres.log") }

// Set changes a setting. It takes effect at the next Start, or at the next Reload if PostgreSQL allows that.
func (c *Cluster) Set(name, value string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conf[name] = value
	return c.writeConf()
}

// writeConf writes the settings that override postgresql.conf.
func (c *Cluster) writeConf() error {
	var text strings.Builder
	fmt.Fprintf(&text, "port = %d\nunix_socket_directories = '%s'\n", c.Port(), c.dir)
	for _, name := range slices.Sorted(maps.Keys(c.conf)) {
		fmt.Fprintf(&text, "%s = '%s'\n", name, strings.ReplaceAll(c.conf[name], "'", "''"))
	}
	return c.write("cluster.conf", text.String())
}

// writeFiles writes settings, pg_hba.conf and certificates into the data folder.
func (c *Cluster) writeFiles() error {
	files := map[string]string{"pg_hba.conf": strings.Join(c.options.rules(), "\n") + "\n"}
	if tls := c.options.TLS; tls != nil {
		files["server.crt"], files["server.key"] = string(tls.Cert), string(tls.Key)
		if tls.ClientCA != nil {
			files["clients.crt"] = string(tls.ClientCA)
		}
	}
	for name, text := range files {
		if err := c.write(name, text); err != nil {
			return err
		}
	}
	return c.writeConf()
}

// write creates a file in the data folder that only the owner can read.
func (c *Cluster) write(name, text string) error {
	path := filepath.Join(c.DataDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return err
	}
	return c.owner.chown(path)
}
