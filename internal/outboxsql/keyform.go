package outboxsql

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// KeyForm describes the columns from which the keys of a table's rows (event.AppendKey) are made. It is stored as JSON.
type KeyForm struct {
	// Database and Relation are OIDs.
	Database uint32    `json:"database"`
	Relation uint32    `json:"relation"`
	ID       KeyColumn `json:"id"`
	// Time is zero if keys have no time.
	Time KeyColumn `json:"time,omitzero"`
}

// KeyColumn is a column of a KeyForm.
type KeyColumn struct {
	Name string `json:"name"`
	// Number stays the same when the column is renamed.
	Number int16  `json:"number"`
	Type   uint32 `json:"type"`
	// Modifier is that of the type, such as the precision of a timestamp.
	Modifier int32 `json:"modifier"`
}

// storedAs holds the numbers by which the catalog knows a table and its columns. The columns have no Type.
type storedAs struct {
	database, relation uint32
	columns            map[string]KeyColumn
}

// KeyForm returns the form that keys had when the table was opened. It fails if the table or a column of the key vanished during Open.
func (t *Table) KeyForm() (f KeyForm, err error) {
	read := func(name string) (KeyColumn, error) {
		c, found := t.stored.columns[name]
		if !found {
			return c, fmt.Errorf("read column %s of %s: %w", name, t.Name, pgx.ErrNoRows)
		}
		c.Type = t.TypeOf(name)
		return c, nil
	}
	f.Database, f.Relation = t.stored.database, t.stored.relation
	f.ID, err = read(t.IDName())
	if err == nil && !f.IsUUID() && t.CreatedName() != "" {
		f.Time, err = read(t.CreatedName())
	}
	return f, err
}

// OID returns the OID that the table had when it was opened.
func (t *Table) OID() uint32 { return t.stored.relation }

// IsUUID reports whether the id is a uuid, which is the whole key.
func (f KeyForm) IsUUID() bool { return f.ID.Type == pgtype.UUIDOID }

// IsDated reports whether keys contain created_at.
func (f KeyForm) IsDated() bool { return f.Time != KeyColumn{} }

// SameTable reports whether both forms are of one table, under any name.
func (f KeyForm) SameTable(o KeyForm) bool {
	return f.Database == o.Database && f.Relation == o.Relation
}

// MovesID reports whether ids come from another column than before. A column that has taken the former one's name counts as the same,
// because that is how a large table gets a wider id.
func (f KeyForm) MovesID(was KeyForm) bool {
	return f.SameTable(was) && f.ID.Name != was.ID.Name && f.ID.Number != was.ID.Number
}

// RetypesID reports whether the id's type cannot hold any of the former ids.
func (f KeyForm) RetypesID(was KeyForm) bool {
	becameUUID := f.IsUUID() && isInteger(was.ID.Type)
	becameInteger := was.IsUUID() && isInteger(f.ID.Type)
	return f.SameTable(was) && (becameUUID || becameInteger)
}

// SameTime reports whether the time in a row's key is known to be as before.
func (f KeyForm) SameTime(was KeyForm) bool {
	if f.SameTable(was) {
		was.Time.Name = f.Time.Name
	} else { // a dump numbers the columns anew
		was.Time.Number = f.Time.Number
	}
	return f.Time == was.Time
}

// HasUUIDs reports whether the id is a uuid.
func (t *Table) HasUUIDs() bool { return t.TypeOf(t.IDName()) == pgtype.UUIDOID }

// KeysOf returns the keys of the rows that have one of some ids. If an id does not fit the column, the error is NotOfType.
func KeysOf(ctx context.Context, conn *pgx.Conn, t *Table, ids []string) (keys []string, err error) {
	err = Reading(ctx, conn, func(tx pgx.Tx) error {
		return Rows(ctx, tx, "SELECT "+t.Key()+t.From()+" WHERE "+t.IDIn(ids), nil, func(row decoder.Tuple) error {
			keys = append(keys, string(t.Binding.AppendKey(nil, row[0].Data, row[1].Data)))
			return nil
		})
	})
	return keys, err
}

// NewestKey returns the key of the row with the highest finite created_at, or "". It may read the whole table, for ten seconds at most,
// and waits a second for a lock: see TimedOut.
func NewestKey(ctx context.Context, conn *pgx.Conn, t *Table) (key string, err error) {
	sql := "SELECT " + t.Key() + t.From() + " WHERE " + t.Times().Created("<", time.Now().AddDate(100, 0, 0)) + " ORDER BY 2 DESC LIMIT 1"
	err = Reading(ctx, conn, pgsession.Within(ctx, 10*time.Second, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, SetLocal("lock_timeout = 1s")); err != nil {
			return err
		}
		return Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			key = string(t.Binding.AppendKey(nil, row[0].Data, row[1].Data))
			return nil
		})
	}))
	return key, err
}
