// Package pgsession opens every connection to PostgreSQL, with the Waits of its command. It gives a connection settings that hold for all of
// its statements, and for no other client's.
//
// On a direct connection they are settings of the session. A pooler in transaction mode shares its sessions among clients, so
// there they are sent at the start of each transaction, in the same round trip, and end with it. Send a batch with SendBatch. Behind a
// pooler, use neither pipelines nor statements that refuse to run in a transaction.
package pgsession

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Setting is a run-time parameter of PostgreSQL. Value has no quotes. An empty one is the default of the role.
type Setting struct{ Name, Value string }

// assignment returns what follows SET.
func (s Setting) assignment() string {
	if s.Value == "" {
		return s.Name + " TO DEFAULT"
	}
	return s.Name + " = " + s.literal()
}

func (s Setting) literal() string {
	if s.Value == "" {
		return "NULL"
	}
	return pgquote.Literal(s.Value)
}

// dataKey is the key of the *prelude in the custom data of a pooled connection.
const dataKey = "tidegate.prelude"

// Detect finds out whether a new connection leads through a pooler, which reports process ids of its own. Without a call of
// Detect, a connection counts as direct. The error is ErrBalanced if the pooler sends reads to a standby.
// Call it once, before Set. It also records the answers of Standby and Proxied, and behind a pooler it installs the prelude.
func Detect(ctx context.Context, pg *pgconn.PgConn) error {
	defer reportQueued(ctx, pg)()
	results, err := pg.Exec(ctx, "SET LOCAL statement_timeout = 0; "+readCommitted+
		"; SELECT pg_catalog.pg_backend_pid(), pg_catalog.pg_is_in_recovery(), pg_catalog.inet_client_port()").ReadAll()
	if err != nil {
		return err
	}
	if len(results) != 3 || len(results[2].Rows) != 1 || len(results[2].Rows[0]) != 3 {
		return errors.New("read process id: unexpected result")
	}

	row := results[2].Rows[0]
	backendPID, standby, clientPort := string(row[0]), string(row[1]) == "t", string(row[2])
	isDirect := backendPID == strconv.FormatUint(uint64(pg.PID()), 10)
	if standby {
		pg.CustomData()[standbyKey] = true
	} else if err := refuseBalancer(ctx, pg, clientPort, !isDirect); err != nil {
		return err
	}

	if isDirect {
		if !standby && !Proxied(pg) { // nothing has looked for a proxy in front of a standby
			pg.CustomData()[statementsKey] = map[string]bool{}
		}
		return nil
	}

	p := install(pg, standby)
	pg.CustomData()[dataKey] = p
	return p.set([]Setting{{"statement_timeout", ""}, {"role", ""}, {"search_path", ""}}) // another client may have changed them
}

// Pooled reports whether Detect has found a pooler. The connection must then keep nothing in its session, such as prepared
// statements or locks.
func Pooled(pg *pgconn.PgConn) bool { return pg.CustomData()[dataKey] != nil }

// SendBatch sends a batch, and returns its first error. Behind a pooler it opens a transaction for it, because a batch gets the settings only from one.
func SendBatch(ctx context.Context, conn *pgx.Conn, batch *pgx.Batch) error {
	if pg := conn.PgConn(); Pooled(pg) && pg.TxStatus() == 'I' {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return tx.SendBatch(ctx, batch).Close() })
	}
	return conn.SendBatch(ctx, batch).Close()
}

// Set changes settings for all later transactions of a connection. Call it outside a transaction.
// Behind a pooler, most settings are only noted, so a wrong one fails the later statements and not this call. Names are not quoted.
func Set(ctx context.Context, pg *pgconn.PgConn, settings ...Setting) error {
	p, pooled := pg.CustomData()[dataKey].(*prelude)
	if pooled {
		if err := p.set(settings); err != nil {
			return err
		}
	}
	var sql []string
	for _, s := range settings {
		// The server needs these two to read the message that contains the prelude. Poolers keep them for each client.
		lexical := s.Name == "client_encoding" || s.Name == "standard_conforming_strings"
		if !pooled || lexical && pg.ParameterStatus(s.Name) != s.Value {
			sql = append(sql, "SET "+s.assignment())
		}
	}
	if len(sql) == 0 {
		return nil
	}
	return pg.Exec(ctx, strings.Join(sql, "; ")).Close()
}
