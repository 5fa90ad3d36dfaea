package testkit

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// The ways to stop a PG.
const (
	Fast      = pgcluster.Fast
	Immediate = pgcluster.Immediate
)

// PG is a running PostgreSQL cluster.
type PG struct {
	*pgcluster.Cluster

	// endsWith is the name of the test that has started the cluster for itself, or "".
	endsWith string
	// idleAdmins is nil unless the cluster is shared. A test with a cluster of its own may count or limit its sessions.
	idleAdmins chan *pgx.Conn

	mu        sync.Mutex
	databases int
	templates []string // the names of those that exist
}

// PGOption configures the cluster that Postgres starts.
type PGOption func(*pgcluster.Options)

// Conf changes a PostgreSQL setting.
func Conf(name, value string) PGOption {
	return func(o *pgcluster.Options) { o.Conf[name] = value }
}

// HBA replaces the pg_hba.conf rules for TCP connections.
func HBA(rules ...string) PGOption {
	return func(o *pgcluster.Options) { o.HBA = rules }
}

// Password requires a password for TCP connections. URL contains it.
func Password(password string) PGOption {
	return func(o *pgcluster.Options) { o.Password = password }
}

// PGTLS requires TLS for TCP connections, with the server certificate of certs.
func PGTLS(certs *Certs) PGOption {
	return func(o *pgcluster.Options) {
		o.TLS = &pgcluster.TLS{Cert: certs.ServerCert, Key: certs.ServerKey, ClientCA: certs.CA}
	}
}

// BinDir selects the PostgreSQL to run, instead of the default one.
func BinDir(dir string) PGOption {
	return func(o *pgcluster.Options) { o.BinDir = dir }
}

// Postgres starts a cluster for one test. Tests that stop, crash or configure the server need it.
func Postgres(t testing.TB, options ...PGOption) *PG {
	t.Helper()
	pg, err := startPG(options)
	if err != nil {
		t.Fatal(err)
	}
	pg.endsWith = t.Name()
	t.Cleanup(func() {
		if err := pg.Remove(); err != nil {
			t.Error(err)
		}
	})
	showOnFailure(t, "PostgreSQL", pg.Log)
	return pg
}

// SharedPostgres returns the cluster that all tests of the binary share. Each test creates its own Database in it.
func SharedPostgres(t testing.TB) *PG {
	t.Helper()
	pg, err := sharedPG()
	if err != nil {
		t.Fatal(err)
	}
	before := len(pg.Log())
	showOnFailure(t, "the shared PostgreSQL", func() string { return pg.Log()[before:] })
	return pg
}

var sharedPG = sync.OnceValues(func() (*PG, error) {
	pg, err := startPG(nil)
	if err == nil {
		pg.idleAdmins = make(chan *pgx.Conn, keptAdmins)
		shared.add(pg.Remove)
	}
	return pg, err
})

func startPG(options []PGOption) (*PG, error) {
	o := pgcluster.Options{Conf: map[string]string{
		"log_checkpoints": "off", // every new database causes two
		"jit":             "off", // compiling a catalog query takes far longer than running it
		"wal_init_zero":   "off", // most segments stay nearly empty
	}}
	for _, option := range options {
		option(&o)
	}
	ctx, cancel := context.WithTimeout(context.Background(), Patience(startTimeout))
	defer cancel()
	cluster, err := newCluster(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := cluster.Start(ctx); err != nil {
		return nil, errors.Join(err, cluster.Remove())
	}
	return &PG{Cluster: cluster}, nil
}

// Start starts a stopped cluster on the same port and data.
func (pg *PG) Start(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience(startTimeout))
	defer cancel()
	if err := pg.Cluster.Start(ctx); err != nil {
		t.Fatal(err)
	}
}

// Stop stops the cluster and returns how long that took. If it takes longer than stopTimeout, the test fails.
func (pg *PG) Stop(t testing.TB, mode pgcluster.Mode) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	took, err := pg.Cluster.Stop(ctx, mode)
	if err != nil {
		t.Fatal(err)
	}
	return took
}

// Restart stops the cluster and starts it on the same port and data.
func (pg *PG) Restart(t testing.TB, mode pgcluster.Mode) {
	t.Helper()
	pg.Stop(t, mode)
	pg.Start(t)
}

// Set changes a setting. It takes effect at the next Start, or at the next Reload if PostgreSQL allows that.
func (pg *PG) Set(t testing.TB, name, value string) {
	t.Helper()
	if err := pg.Cluster.Set(name, value); err != nil {
		t.Fatal(err)
	}
}

// Backup stops the cluster, copies its data folder and starts it again.
func (pg *PG) Backup(t testing.TB) {
	t.Helper()
	pg.Stop(t, Fast)
	ctx, cancel := context.WithTimeout(context.Background(), Patience(startTimeout))
	defer cancel()
	if err := pg.Cluster.Backup(ctx); err != nil {
		t.Fatal(err)
	}
	pg.Start(t)
}

// Upgrade stops the cluster, moves its data to a new cluster with pg_upgrade, and starts that.
func (pg *PG) Upgrade(t testing.TB) {
	t.Helper()
	pg.Stop(t, Fast)
	ctx, cancel := context.WithTimeout(context.Background(), Patience(2*startTimeout))
	defer cancel()
	if err := pg.Cluster.Upgrade(ctx); err != nil {
		t.Fatal(err)
	}
	pg.Start(t)
}

// Restore stops the cluster and starts it with the data of the latest Backup.
func (pg *PG) Restore(t testing.TB) { pg.restore(t, false) }

// FailOver replaces the cluster by a standby that has received everything up to the latest Backup, and promotes it.
// This begins a new timeline.
func (pg *PG) FailOver(t testing.TB) {
	t.Helper()
	pg.restore(t, true)
	pg.Promote(t)
}

func (pg *PG) restore(t testing.TB, standby bool) {
	t.Helper()
	pg.Stop(t, Immediate)
	ctx, cancel := context.WithTimeout(context.Background(), Patience(startTimeout))
	defer cancel()
	if err := pg.Cluster.Restore(ctx, standby); err != nil {
		t.Fatal(err)
	}
	pg.Start(t)
}
