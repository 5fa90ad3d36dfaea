package unsent

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// ExaminePartition returns whether an attached partition has rows that the slot has not sent. A slot does not send the rows that a table
// already has at ATTACH PARTITION. A wrong "all sent" would let tidegate maintain drop them.
//
// It uses the boundary's entry if that is of the same attachment (Token), and otherwise reads the rows. If an operator has released the
// partition, its rows count as sent.
//
// ignoresAttach is the result of outboxsql.IgnoresAttach: the walsender may also pass over rows that are inserted after the ATTACH. A
// release then counts only once the boundary lists the partition.
func ExaminePartition(ctx context.Context, tx outboxsql.Querier, t *outboxsql.Table, b outboxsql.Boundary, a outboxsql.Attachment, ignoresAttach bool) (part outboxsql.Attached, err error) {
	part, listed := b.Parts[a.OID]
	listed = listed && part.Token == a.Token
	if !listed {
		part = outboxsql.Attached{Token: a.Token}
	}
	switch {
	case a.Released && (listed || !ignoresAttach):
		part.Unsent, part.PassedOver = false, false
	case !listed:
		part.Unsent, err = t.Examine(ctx, tx, a, ignoresAttach && !a.Fresh)
		part.PassedOver = part.Unsent && ignoresAttach
	}
	return part, err
}

// examineParts returns the entries that the boundary should have for the attached partitions. began is the LSN at which the present
// walsender started.
//
// Before PostgreSQL 15, a running walsender may go on ignoring a table after it is attached (ignoresAttach). The entry then gets a StaleUntil, which makes
// the bridge start a new walsender. Once that has started, the partition is examined again.
//
// If the role may not read the table, a new partition with rows cannot be examined. It counts as unsent if the walsender may ignore it.
// Otherwise it gets no entry, and tidegate maintain examines it.
func examineParts(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, b outboxsql.Boundary, attached []outboxsql.Attachment, began decoder.LSN, ignoresAttach bool) (map[uint32]outboxsql.Attached, error) {
	if len(attached) == 0 {
		return nil, nil
	}
	mayRead, err := t.MayRead(ctx, tx)
	if err != nil {
		return nil, err
	}

	parts := map[uint32]outboxsql.Attached{}
	for _, a := range attached {
		part := b.Parts[a.OID]
		isNew := part.Token != a.Token
		switch {
		case isNew && !mayRead:
			var empty bool
			empty, err = a.IsEmpty(ctx, tx)
			sendsNewRows := !ignoresAttach || a.Fresh
			if err == nil && !empty && sendsNewRows { // tidegate maintain examines it
				continue
			}
			part = outboxsql.Attached{Token: a.Token, Unsent: !empty, PassedOver: !empty}
		case part.StaleUntil != 0 && part.StaleUntil <= began: // the present walsender knows of the ATTACH
			part.StaleUntil = 0
			if mayRead {
				part.Unsent, err = t.Examine(ctx, tx, a, true)
				part.PassedOver = part.Unsent
			}
		default:
			part, err = ExaminePartition(ctx, tx, t, b, a, ignoresAttach)
		}

		needsNewWalsender := ignoresAttach && (!a.Fresh || part.Unsent)
		if err == nil && isNew && needsNewWalsender {
			part.StaleUntil, err = outboxsql.InsertLSN(ctx, tx.Conn())
		}
		if err != nil {
			return nil, err
		}
		parts[a.OID] = part
	}
	return parts, nil
}

// withParts returns a change that replaces the partitions of a boundary, unless another process has changed them since they were read.
func withParts(read outboxsql.Boundary, parts map[uint32]outboxsql.Attached) func(outboxsql.Boundary) outboxsql.Boundary {
	return func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of == read.Of && maps.Equal(b.Parts, read.Parts) {
			b.Parts = parts
		}
		return b
	}
}

// attachedRows returns the condition for the pending rows of the partitions that were attached with rows. If that cannot be read in time,
// examined is false, and tidegate maintain examines the partitions.
func (r *Recorder) attachedRows(ctx context.Context, t *outboxsql.Table) (where string, examined bool) {
	attached, err := t.Attachments(ctx, r.SQL)
	if err != nil || len(attached) == 0 {
		return "false", false
	}
	if may, err := t.MayRead(ctx, r.SQL); err != nil || !may {
		return "false", false
	}
	var filled []string
	each := Counter{Timeout: max(time.Millisecond, describeFor/time.Duration(len(attached)))}
	err = each.read(ctx, r.SQL, func(tx pgx.Tx) error {
		for _, a := range attached {
			a.Updated = false // another relay may have updated its rows, before the first start
			unsent, err := t.Examine(ctx, tx, a, false)
			if err != nil {
				return err
			}
			if unsent && !a.Released {
				filled = append(filled, outboxsql.And(t.Unpublished(), fmt.Sprint("t.tableoid = ", a.OID)))
			}
		}
		return nil
	})
	return outboxsql.Or(filled...), err == nil
}
