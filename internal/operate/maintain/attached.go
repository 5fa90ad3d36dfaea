package maintain

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// requireSent returns an error if a partition was attached, and has rows that the slot may not have sent. After any error, the caller keeps the
// whole partition. An operator gives those rows up by putting the attachment's token into the partition's comment, which sets Released.
// findKeepReasons must have set t.attached and t.boundary; with polling there are none.
func (m *Maintainer) requireSent(ctx context.Context, t *outbox, name string) error {
	i := slices.IndexFunc(t.attached, func(a outboxsql.Attachment) bool { return a.Name == name })
	if i < 0 {
		return nil
	}
	a := t.attached[i]

	// An early partition was attached before the outbox had a boundary.
	part, listed := t.boundary.Parts[a.OID]
	listedAsEarly := part.Early && part.Token == a.Token
	mayBeEarly := !listed && t.boundary.Unproven.All

	publish := rowstate.Publish
	var err error
	if (listedAsEarly || mayBeEarly) && !a.Released {
		publish = "tidegate verify --repair --all"
		a.Updated = false // another relay may have updated its rows, before the first start
		part.Unsent, err = outboxsql.Examine(ctx, m.read, t.sql.Name, a, false)
	} else {
		part, err = unsent.ExaminePartition(ctx, m.read, t.sql, t.boundary, a, outboxsql.IgnoresAttach(m.read))
	}
	if err != nil {
		return err
	}
	if !part.Unsent && part.StaleUntil == 0 {
		return nil
	}

	comment := fmt.Sprintf("COMMENT ON TABLE %s IS %s", name, pgquote.Literal(a.Token))
	hint := publish + " publishes them. If they are not wanted, or were only moved here from another partition, run: " + comment
	if publish != rowstate.Publish {
		hint = "publish them with " + publish + ", if they are wanted; then run: " + comment
	}
	return &exitcode.Error{
		Code: exitcode.Found, Hint: hint,
		Err: fmt.Errorf("no row of partition %s is deleted: it was attached with rows, and the slot does not send such rows", name),
	}
}
