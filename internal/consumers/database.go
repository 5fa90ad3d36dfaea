package consumers

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Database is a connection to a database that has the tables of package inbox.
type Database struct {
	Name  string // for a person
	Conn  *pgx.Conn
	Named bool // by one of Reader.URLs

	// lender is the source from which Conn is borrowed, or nil.
	lender *source.Source

	url            string
	identity, role string
	found          bool // it has the tables
	readable       bool
	readsIDs       bool // of the table processed
	// columns holds the columns that exist and may be read, as table.column.
	columns []string
}

// inspectSQL raises no error for a missing table or privilege, which would fill the server's log.
const inspectSQL = `SELECT extract(epoch FROM pg_postmaster_start_time()) || current_database(), current_user, count(*) > 0,
		count(*) FILTER (WHERE may AND relname <> 'processed') = 2, count(*) FILTER (WHERE may) = 3,
		ARRAY(SELECT relname || '.' || attname FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid
			WHERE relnamespace = to_regnamespace('tidegate_inbox') AND attnum > 0 AND has_column_privilege(c.oid, attnum, 'SELECT'))
	FROM (SELECT relname, has_schema_privilege(relnamespace, 'USAGE') AND has_any_column_privilege(oid, 'SELECT') AS may
		FROM pg_class WHERE relnamespace = to_regnamespace('tidegate_inbox') AND relname IN ('reader', 'parked', 'processed')) AS tables`

// Connect opens the databases of URLs and that of the source, as far as they have an inbox that can be read. A database is opened once, so
// a URL can name the source's with another role. The caller passes open to Close. unseen names the databases that have failed. That of the
// source may lack an inbox without being named.
func (r *Reader) Connect(ctx context.Context) (open []*Database, unseen []Unseen) {
	var configs []slot.Config
	for _, url := range r.URLs {
		configs = append(configs, slot.Config{URL: url, Slot: r.Source.Slot.Slot, Waits: r.Source.Slot.Waits, Logger: r.Source.Log})
	}
	unseen = []Unseen{}
	for i, c := range append(configs, r.Source.Slot) {
		var lender *source.Source
		if i == len(r.URLs) {
			lender = r.Source
		}
		db, err := connect(ctx, c, lender)
		db.Named = i < len(r.URLs)
		switch {
		case err != nil:
			unseen = append(unseen, unreadable(db.Name, err))
		case slices.ContainsFunc(open, func(other *Database) bool { return other.identity == db.identity }):
		case db.readable:
			open = append(open, db)
			continue
		case db.found:
			unseen = append(unseen, unreadable(db.Name, db.denied()))
		case db.Named:
			unseen = append(unseen, Unseen{Inbox, "database " + db.Name + " has no schema tidegate_inbox", "name the database to which the consumer's handler writes"})
		}
		Close(ctx, []*Database{db})
	}
	return open, unseen
}

// connect opens and inspects a database. It borrows the connection from lender, unless that is nil. db is never nil: also after an error it has
// its Name, and must be passed to Close.
func connect(ctx context.Context, c slot.Config, lender *source.Source) (db *Database, err error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	db = &Database{Name: config.Address(c.URL), url: c.URL, lender: lender}
	if at, err := pgconn.ParseConfig(c.URL); err == nil {
		db.Name = fmt.Sprintf("%s at %s:%d", cmp.Or(at.Database, at.User), at.Host, at.Port)
	}
	if lender != nil {
		db.Conn, err = lender.BorrowSQL(ctx, "consumers")
	} else {
		db.Conn, err = slot.ConnectSQL(ctx, c, "consumers") // an inbox can be watched on a standby
	}
	if err != nil {
		return db, err
	}
	return db, db.inspect(ctx)
}

func (db *Database) inspect(ctx context.Context) error {
	return db.Conn.QueryRow(ctx, inspectSQL).Scan(&db.identity, &db.role, &db.found, &db.readable, &db.readsIDs, &db.columns)
}

// reads reports whether all of some columns can be read. Each is named as table.column.
func (db *Database) reads(columns ...string) bool {
	return !slices.ContainsFunc(columns, func(name string) bool { return !slices.Contains(db.columns, name) })
}

// InboxTables reports whether a database has the tables of package inbox, and whether the connection may read them.
func InboxTables(ctx context.Context, conn *pgx.Conn) (exist, readable bool, err error) {
	db := &Database{Conn: conn}
	err = db.inspect(ctx)
	return db.found, db.readable, err
}

// ReadGrants returns the statements that let a role watch inboxes.
func ReadGrants(role string) []string {
	to := " TO " + pgquote.Ident(role)
	return []string{"GRANT USAGE ON SCHEMA tidegate_inbox" + to, "GRANT SELECT ON ALL TABLES IN SCHEMA tidegate_inbox" + to}
}

// Grants returns ReadGrants, and the statements that let the role run every subcommand of tidegate consumers.
func Grants(role string) []string {
	to := " TO " + pgquote.Ident(role)
	return append(ReadGrants(role), "GRANT UPDATE (retry_at), DELETE ON tidegate_inbox.parked"+to, "GRANT DELETE ON tidegate_inbox.reader"+to)
}

// GrantHint says what to do if a role lacks one of the Grants.
func GrantHint(role string) string {
	return "pass the consumer's own database URL with --inbox-url, or as the owner of its tables, run: " + strings.Join(Grants(role), "; ") + ";"
}

// Close closes databases.
func Close(ctx context.Context, all []*Database) {
	for _, db := range all {
		if db.lender != nil {
			db.lender.ReturnSQL(ctx, db.Conn)
		} else if db.Conn != nil {
			source.CloseSQL(ctx, db.Conn)
		}
	}
}

func (db *Database) denied() error {
	return &exitcode.Error{
		Err:  fmt.Errorf("role %s may not read tidegate_inbox", db.role),
		Hint: GrantHint(db.role),
	}
}

func unreadable(database string, err error) Unseen {
	return Unseen{Inbox, "the consumers in database " + database + ": " + strings.Join(strings.Fields(pgsession.Decisive(err).Error()), " "), exitcode.Hint(err)}
}

// storedForms returns the texts under which an inbox may have stored a message id. The hash is always first. The id itself follows if it is
// valid as text.
func storedForms(id string) []string {
	hash := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(id)))
	if !utf8.ValidString(id) || strings.Contains(id, "\x00") {
		return []string{hash}
	}
	return []string{hash, id}
}
