package migrations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// checkOthers compares the capture with those that exist. An outbox of features does not name their table, so it can serve only one.
// Another table that is empty, such as the unused example, causes only a warning. So does any other table if this capture exists already and is
// only repeated. The warnings go to s.warnings.
func (s *captureScript) checkOthers(ctx context.Context, db *pgx.Conn) error {
	all, err := capture.List(ctx, db)
	if err != nil {
		return err
	}

	name, repeated := s.table.name, false
	for _, c := range all {
		if c.Table != name {
			continue
		}
		repeated = c.Outbox == s.outbox.name
		if c.Features != s.features {
			form := "with --columns"
			if c.Features {
				form = "as features"
			}
			return refuse("to replace it, first run tidegate migrate capture "+shquote.Word(name)+" --remove",
				"%s is already captured %s, into %s, and a table has only one capture", name, form, c.Outbox)
		}
	}

	for _, c := range all {
		sharesFeatureOutbox := s.features && c.Features && c.Outbox == s.outbox.name
		isOtherTable := c.Table != name && c.Table != ""
		if !sharesFeatureOutbox || !isOtherTable {
			continue
		}

		reason := fmt.Sprintf("%s already gets the changes of %s, and those of %s cannot be told from them", c.Outbox, c.Table, name)
		hint := capture.OwnOutbox(name, c.Outbox) + "; or run tidegate migrate capture " + shquote.Word(c.Table) + " --remove"
		if !repeated { // behind a pooler, nothing can follow a failed read: it aborts the lock's transaction
			var used bool
			err := db.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+pgquote.Table(c.Table)+")").Scan(&used)
			if used || err != nil { // a table that cannot be read may have rows
				return refuse(hint, "%s", reason)
			}
		}
		s.warnings = append(s.warnings, reason+": "+hint)
	}

	if s.table.forcesRows {
		s.warnings = append(s.warnings, "a TRUNCATE of "+name+" has no events, because forced row security hides its rows: use DELETE")
	}
	if w := s.table.warning(); w != "" {
		s.warnings = append(s.warnings, w)
	}
	return nil
}
