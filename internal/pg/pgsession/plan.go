package pgsession

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// statementsKey is the key of a map[string]bool in the custom data of a connection that leads to the server without pooler or proxy. The map
// holds the statements that KeepPlan has seen.
const statementsKey = "tidegate.statements"

// KeepPlan lets the server keep the plan of a recurring statement. Call it each time before sql is sent. The second call prepares the statement,
// so a connection that sends it only once needs no further round trip. sql must have no parameters, or the server may still plan it each time.
//
// KeepPlan does nothing unless Detect has ruled out a pooler and a proxy.
func KeepPlan(ctx context.Context, conn *pgx.Conn, sql string) error {
	seen, isDirect := conn.PgConn().CustomData()[statementsKey].(map[string]bool)
	if !isDirect {
		return nil
	}
	if !seen[sql] {
		seen[sql] = true
		return nil
	}
	_, err := conn.Prepare(ctx, sql, sql) // sends nothing if the statement is prepared
	return err
}
