package slotmonitor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// answer is the result of a query about one table.
type answer struct {
	// row holds the values of its first row as text, or is nil.
	row [][]byte
	// refusal is the server's error, which concerns no other query.
	refusal error
}

// asker asks the tables of one look.
type asker struct {
	conn     *pgx.Conn
	patience outboxsql.Patience
	// hurried is set once a query has taken too long. The total is unknown then, and the others must not delay the report by as much each.
	hurried bool
}

const (
	// askedAtOnce is how many queries share a round trip.
	askedAtOnce = 20
	// countWithin limits a query, and hurriedWithin one of a hurried asker.
	countWithin   = 4 * time.Second
	hurriedWithin = 250 * time.Millisecond
)

func newAsker(conn *pgx.Conn) *asker {
	return &asker{conn: conn, patience: outboxsql.Patience{First: time.Second}}
}

// settings keep a query short, and make it fail if row security hides rows, which would otherwise seem published. They end with the transaction,
// because a pooler may then assign the connection to other clients.
func (a *asker) settings() []string {
	limit := countWithin
	if a.hurried {
		limit = hurriedWithin
	}
	return []string{
		"statement_timeout = " + limit.String(), a.patience.Setting(), "row_security = off", "jit = off", "enable_seqscan = off",
		"max_parallel_workers_per_gather = 0", outboxsql.WithoutSorting,
	}
}

// note takes the error of a query.
func (a *asker) note(err error) {
	a.patience.Note(err)
	a.hurried = a.hurried || pgerr.Is(err, pgerr.QueryCanceled)
}

// askEach returns the answer to each query. It needs few round trips, so the distance of the server hardly counts. The error is that of the
// connection.
func (a *asker) askEach(ctx context.Context, queries []string) (answers []answer, _ error) {
	for len(answers) < len(queries) {
		rest := queries[len(answers):]
		some, err := a.askTogether(ctx, rest[:min(len(rest), askedAtOnce)])
		if err != nil {
			return nil, err
		}
		answers = append(answers, some...)
	}
	return answers, nil
}

// askTogether answers the queries up to the first that is refused. It gives up the lock of each table before it asks the next. Otherwise it could
// deadlock with a migration, and the server might cancel that.
func (a *asker) askTogether(ctx context.Context, queries []string) (answers []answer, _ error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout+time.Duration(len(queries)-1)*countWithin)
	defer cancel()

	statements := []string{"BEGIN READ ONLY", outboxsql.SetLocal(a.settings()...), "SAVEPOINT unlocked"}
	first := len(statements)
	for _, query := range queries {
		statements = append(statements, query, "ROLLBACK TO unlocked")
	}
	results, err := a.conn.PgConn().Exec(ctx, strings.Join(statements, "; ")+"; ROLLBACK").ReadAll()
	results = slices.DeleteFunc(results, func(r *pgconn.Result) bool { return r.Err != nil })
	for i := first; i < len(results) && len(answers) < len(queries); i += 2 {
		var one answer
		if rows := results[i].Rows; len(rows) > 0 {
			one.row = rows[0]
		}
		answers = append(answers, one)
	}
	if !errors.As(err, new(*pgconn.PgError)) || a.conn.IsClosed() {
		return answers, err
	}

	a.note(err)
	if len(answers) < len(queries) {
		answers = append(answers, answer{refusal: err})
	}
	return answers, a.conn.PgConn().Exec(ctx, "ROLLBACK").Close()
}
