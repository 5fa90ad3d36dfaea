package migrations

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// A statement fires the triggers only of the table that it names, so each partition needs its own. They have an argument, by which the
// function knows that it has to look for the captured table. It does nothing for a partition that was detached.

// ExtendToPartitions gives the triggers of a captured table to the partitions that lack them.
func (c Capture) ExtendToPartitions(ctx context.Context, conn string) (*Captured, error) {
	var r *Captured
	err := c.withTable(ctx, conn, func(db *pgx.Conn, t *table) error {
		sql, err := t.extendSQL(ctx, db)
		if err != nil {
			return err
		}
		r = &Captured{Table: t.name}
		before, err := t.firstBarePartition(ctx, db)
		if err != nil {
			return err
		}
		r.Changed = before != ""
		if _, err := db.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol); err != nil {
			return fmt.Errorf("capture partitions of %s: %w", t.name, err)
		}
		left, err := t.firstBarePartition(ctx, db)
		if left != "" {
			return refuse("let a DBA run ALTER TABLE "+left+" OWNER TO "+pgquote.Ident(t.owner)+", and repeat this command",
				"partition %s has another owner, so it has not got the triggers", left)
		}
		return err
	})
	return r, err
}

// firstBarePartition returns the quoted name of a partition that lacks the triggers, or "".
func (t *table) firstBarePartition(ctx context.Context, db *pgx.Conn) (name string, err error) {
	query := "SELECT coalesce(min((pg_identify_object('pg_class'::regclass, id, 0)).identity), '') FROM (" + capture.BarePartitions("$1::oid") + ") AS bare"
	if err := db.QueryRow(ctx, query, t.oid).Scan(&name); err != nil {
		return "", fmt.Errorf("read partitions of %s: %w", t.name, err)
	}
	return name, nil
}

// ExtendToPartitionsSQL returns what ExtendToPartitions would run. It also suits the partitions that are created later.
func (c Capture) ExtendToPartitionsSQL(ctx context.Context, conn string) (sql string, err error) {
	err = c.withTable(ctx, conn, func(db *pgx.Conn, t *table) error {
		sql, err = t.extendSQL(ctx, db)
		return err
	})
	return pgquote.ScriptHead + sql, err
}

func (t *table) extendSQL(ctx context.Context, db *pgx.Conn) (string, error) {
	if err := t.capturable(); err != nil {
		return "", err
	}
	all, err := capture.List(ctx, db)
	if err != nil {
		return "", err
	}
	switch i := slices.IndexFunc(all, func(c capture.Installed) bool { return c.Table == t.name }); {
	case i < 0:
		return "", refuse("first run tidegate migrate capture "+shquote.Word(t.name)+" without --partitions", "%s is not captured", t.name)
	case !all[i].Current:
		return "", refuse(capture.Again(t.name), "the capture triggers of %s are of an earlier release, which do not suit a partition", t.name)
	}
	return t.partitionTriggers(), nil
}

// partitionTriggers returns the statement that creates the missing triggers of the partitions. It replaces those that are disabled, or were
// left by another capture. It leaves out the partitions of other owners.
func (t *table) partitionTriggers() string {
	var triggers []string
	for _, trigger := range captureTriggers {
		triggers = append(triggers, "("+pgquote.Literal(trigger.name)+", "+pgquote.Literal(trigger.when)+", "+pgquote.Literal(trigger.rows)+")")
	}
	return "DO " + pgquote.Dollar("partitions", `
DECLARE
    part regclass;
    one  record;
BEGIN
    `+lockTimeout+`    FOR part IN `+capture.BarePartitions(pgquote.Literal(t.ident())+"::regclass")+` LOOP
        CONTINUE WHEN NOT (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = part);
        FOR one IN SELECT * FROM (VALUES
            `+strings.Join(triggers, ",\n            ")+`) AS triggers (name, fires, rows)
        LOOP
            IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = part AND tgname = one.name) THEN
                EXECUTE format('DROP TRIGGER %I ON %s', one.name, part);
            END IF;
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s FOR EACH STATEMENT EXECUTE FUNCTION %s(partition)',
                one.name, one.fires, part, one.rows, `+pgquote.Literal(t.functionName())+`);
        END LOOP;
    END LOOP;
END
`) + ";\n"
}
