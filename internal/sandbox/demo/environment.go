package demo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

const database = "demo"

// environment holds the demo's folder, PostgreSQL cluster and NATS server. All are removed by close, and also if this
// process ends without calling it.
type environment struct {
	keep     bool
	dir      string
	leash    *reaper.Leash // nil if the folder is kept
	bin      string
	postgres *pgcluster.Cluster
	password string // of the superuser, who can run programs as PostgreSQL's user
	appURL   string // for other applications, with a role that cannot
	nats     *server.Server
	natsPort int
	natsURL  string
}

// prepare creates everything up to an empty database and an empty JetStream. If it fails, nothing is left behind.
func prepare(ctx context.Context, keep bool, say func(string, ...any)) (_ *environment, err error) {
	e := &environment{keep: keep}
	defer func() {
		if err != nil {
			e.keep = false
			err = errors.Join(startError(ctx, err), e.close())
		}
	}()

	say("finding PostgreSQL")
	if e.bin, err = pgcluster.FindBinaries(); err != nil {
		return nil, &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: "install PostgreSQL and PostGIS: make setup"}
	}

	say("creating a cluster with %s/initdb", e.bin)
	e.password = rand.Text()
	if e.postgres, err = pgcluster.New(ctx, pgcluster.Options{BinDir: e.bin, Password: e.password}); err != nil {
		return nil, refused(err)
	}
	if err = e.makeDir(); err != nil {
		return nil, err
	}

	say("starting PostgreSQL on port %d", e.postgres.Port())
	if err = e.postgres.Start(ctx); err != nil {
		return nil, refused(err)
	}
	if err = e.makeDatabase(ctx); err != nil {
		return nil, err
	}

	say("starting NATS with JetStream")
	if e.natsPort, err = pgcluster.FreePort(); err != nil {
		return nil, err
	}
	if err = e.startNATS(); err != nil {
		return nil, err
	}
	e.natsURL = e.nats.ClientURL()
	return e, nil
}

// refused wraps an error of initdb or the postmaster. Their own exit codes have no meaning here.
func refused(err error) error {
	return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: "see PostgreSQL's message above; make setup installs what the demo needs"}
}

// startError returns the error of a step before the first row. If ctx has ended, that is the reason, and not what failed
// because of it.
func startError(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("start the demo: %w", context.Cause(ctx))
	}
	return err
}

// makeDir creates the demo's folder next to the cluster's, so that the data can be moved into it at the end.
func (e *environment) makeDir() (err error) {
	parent := filepath.Dir(filepath.Dir(e.postgres.DataDir()))
	if e.dir, err = os.MkdirTemp(parent, "tidegate-demo-"); err != nil {
		return fmt.Errorf("create the demo's folder: %w", err)
	}
	if e.keep {
		return os.Chmod(e.dir, 0o711) // PostgreSQL's user must be able to enter it
	}
	e.leash, err = reaper.Hold(e.dir)
	return err
}

func (e *environment) makeDatabase(ctx context.Context) error {
	for _, step := range []struct{ database, sql string }{
		{"postgres", "CREATE DATABASE " + database},
		{database, "CREATE EXTENSION postgis"},
	} {
		conn, err := e.postgres.Connect(ctx, step.database)
		if err != nil {
			return fmt.Errorf("connect to the new cluster: %w", err)
		}
		_, err = conn.Exec(ctx, step.sql)
		conn.Close(ctx)
		if err != nil {
			return e.explain(step.sql, err)
		}
	}
	return nil
}

// makeAppRole creates the role for other applications, such as those in examples. It may create schemas and databases of its own.
func (e *environment) makeAppRole(ctx context.Context, conn *pgx.Conn) error {
	password := rand.Text()
	_, err := conn.Exec(ctx, fmt.Sprintf(`CREATE ROLE app LOGIN CREATEDB PASSWORD '%s'; GRANT CREATE ON DATABASE %s TO app; GRANT CREATE ON SCHEMA tidegate TO app;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app`, password, database))
	if err != nil {
		return fmt.Errorf("create the role app: %w", err)
	}
	u, err := url.Parse(e.postgres.URL(database))
	if err != nil {
		return err
	}
	u.User = url.UserPassword("app", password)
	e.appURL = u.String()
	return nil
}

// explain adds a hint if PostGIS is not installed for the PostgreSQL that was found.
func (e *environment) explain(sql string, err error) error {
	var pg *pgconn.PgError
	notThere := errors.As(err, &pg) && (pg.Code == "0A000" || pg.Code == "58P01")
	if !notThere {
		return fmt.Errorf("%s: %w", sql, err)
	}
	return &exitcode.Error{
		Code: exitcode.Postgres,
		Err:  fmt.Errorf("PostGIS is not installed for the PostgreSQL in %s: %s", e.bin, pg.Message),
		Hint: "install it: make setup; or set " + pgcluster.BinEnv + " to the folder of a PostgreSQL that has it",
	}
}

// connect returns a new connection to the demo's database.
func (e *environment) connect(ctx context.Context) (*pgx.Conn, error) {
	return e.postgres.Connect(ctx, database)
}

// close stops both servers. It removes their data, or moves it into the kept folder, and continues after errors.
func (e *environment) close() error {
	var failures []error
	e.stopNATS()
	if e.postgres != nil {
		if e.keep {
			failures = append(failures, e.keepCluster())
		}
		failures = append(failures, e.postgres.Remove())
	}
	if e.leash != nil {
		failures = append(failures, e.leash.Release())
	} else if !e.keep && e.dir != "" {
		failures = append(failures, os.RemoveAll(e.dir))
	}
	return errors.Join(failures...)
}

// keepCluster shuts PostgreSQL down cleanly and moves its data.
func (e *environment) keepCluster() error {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	if _, err := e.postgres.Stop(ctx, pgcluster.Fast); err != nil {
		return err
	}
	return os.Rename(e.postgres.DataDir(), filepath.Join(e.dir, "postgres"))
}

// howToLook returns instructions for starting the servers of a kept folder again.
func (e *environment) howToLook() string {
	as := ""
	if os.Geteuid() == 0 {
		as = "sudo -u postgres "
	}
	return fmt.Sprintf(`kept in %[1]s
  bridge's log:    %[1]s/bridge.log
  configuration:   %[1]s/tidegate.yaml
  the database:    %[2]s%[3]s/postgres -D %[1]s/postgres -k ''
                   PGPASSWORD=%[8]s psql '%[4]s'
  the messages:    nats-server -js -sd %[1]s/jetstream -p %[5]d
                   nats -s %[6]s stream view %[7]s
  delete it:       rm -r %[1]s`,
		e.dir, as, e.bin, strings.Replace(e.postgres.URL(database), ":"+e.password+"@", "@", 1), e.natsPort, e.natsURL, stream, e.password)
}
