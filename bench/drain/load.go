package main

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
)

// load is what a bridge asks of its database in a minute.
type load struct {
	// requests are the statements as the server's log counts them: several that are sent as one text count once.
	requests float64
	// statements and blocks are those of pg_stat_statements, which counts each part of such a text.
	statements, blocks float64
	// busyMS is how long the server has worked on the requests, with parsing and planning.
	busyMS float64
	// sessions counts new connections.
	sessions float64
}

const loadColumns = "requests\tstatements\tblocks\tserver ms\tnew sessions"

func (l load) String() string {
	return fmt.Sprintf("%.0f\t%.0f\t%.0f\t%.0f\t%.0f", l.requests, l.statements, l.blocks, l.busyMS, l.sessions)
}

// loadDuring returns the load of the role bridge in the database of conn, while do runs.
func (e *environment) loadDuring(ctx context.Context, conn *pgx.Conn, do func() error) (load, error) {
	const query = `SELECT sum(calls)::float8, sum(shared_blks_hit + shared_blks_read)::float8 FROM pg_stat_statements(false)
		WHERE userid = 'bridge'::regrole AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())`
	var before, after load
	read := func(l *load) error { return conn.QueryRow(ctx, query).Scan(&l.statements, &l.blocks) }

	logged, began := len(e.postgres.Log()), time.Now()
	err := cmp.Or(read(&before), do(), read(&after))
	minutes := time.Since(began).Minutes()

	l := loadInLog(e.postgres.Log()[logged:], conn.Config().Database)
	return load{
		requests:   l.requests / minutes,
		statements: (after.statements - before.statements) / minutes,
		blocks:     (after.blocks - before.blocks) / minutes,
		busyMS:     l.busyMS / minutes,
		sessions:   l.sessions / minutes,
	}, err
}

// loadInLog adds up the lines of log_min_duration_statement and log_connections for the role bridge in a database.
func loadInLog(log, database string) (l load) {
	line := regexp.MustCompile(` bridge@` + database + ` \S* LOG:  (?:connection authorized|duration: (\S+) ms  (\w+))`)
	for _, m := range line.FindAllStringSubmatch(log, -1) {
		duration, step := m[1], m[2]
		ms, _ := strconv.ParseFloat(duration, 64)
		l.busyMS += ms
		switch step {
		case "":
			l.sessions++
		case "statement", "execute":
			l.requests++
		}
	}
	return l
}
