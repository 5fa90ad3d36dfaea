package outboxsql

import (
	"context"
	"fmt"
)

// markKind tells apart the types of marks whose indexes need different conditions.
type markKind int

const (
	plainMark markKind = iota
	booleanMark
	enumDomainMark
)

// isEnumDomain is the condition that the row y of pg_type is a domain over an enum.
const isEnumDomain = "y.typtype = 'd' AND y.typcategory = 'E'"

// readMarkKind finds out whether the mark is a domain over an enum. A built-in type needs no query.
func (t *Table) readMarkKind(ctx context.Context, q Querier) error {
	if !t.HasCustomMarkType() {
		return nil
	}
	const query = "SELECT EXISTS (SELECT FROM pg_attribute JOIN pg_type y ON y.oid = atttypid WHERE attrelid = (" + oidOfName + ") AND attname = $2 AND " + isEnumDomain + ")"
	if err := q.QueryRow(ctx, query, t.Name, t.MarkColumn()).Scan(&t.markIsEnumDomain); err != nil {
		return fmt.Errorf("read column %s of %s: %w", t.MarkColumn(), t.Name, err)
	}
	return nil
}

func (t *Table) markKind() markKind {
	switch {
	case t.flagged():
		return booleanMark
	case t.markIsEnumDomain:
		return enumDomainMark
	}
	return plainMark
}
