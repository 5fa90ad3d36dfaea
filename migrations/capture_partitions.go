package migrations

import (
	"context"
	"fmt"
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
		sql, err := t.extendSQL()
		if err != nil {
			return err
		}
		r = &Captured{Table: t.name}
		if err := db.QueryRow(ctx, "SELECT EXISTS ("+capture.BarePartitions("$1::oid")+")", t.oid).Scan(&r.Changed); err != nil {
			return fmt.Errorf("read partitions of %s: %w", t.name, err)
		}
		if _, err := db.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol); err != nil {
			return fmt.Errorf("capture partitions of %s: %w", t.name, err)
		}
		return nil
	})
	return r, err
}

// ExtendToPartitionsSQL returns what ExtendToPartitions would run. It also suits the partitions that are created later.
func (c Capture) ExtendToPartitionsSQL(ctx context.Context, conn string) (sql string, err error) {
	err = c.withTable(ctx, conn, func(_ *pgx.Conn, t *table) error {
		sql, err = t.extendSQL()
		return err
	})
	return pgquote.ScriptHead + sql, err
}

func (t *table) extendSQL() (string, error) {
	if err := t.capturable(); err != nil {
		return "", err
	}
	if len(t.triggers) == 0 {
		return "", refuse("first run tidegate migrate capture "+shquote.Word(t.name)+" without --partitions", "%s is not captured", t.name)
	}
	return t.partitionTriggers(), nil
}

// partitionTriggers returns the statement that creates the missing triggers of the partitions. It replaces those that are disabled, or were
// left by another capture.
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
