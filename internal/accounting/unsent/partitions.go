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
		part.Unsent, err = outboxsql.Examine(ctx, tx, t.Name, a, ignoresAttach && !a.Fresh)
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
	mayRead, err := outboxsql.MayRead(ctx, tx, t.Name)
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
			if err == nil && !empty && sendsNewRows { // it gets no entry, so tidegate maintain examines it before it drops it
				continue
			}
			part = outboxsql.Attached{Token: a.Token, Unsent: !empty, PassedOver: !empty}
		case part.StaleUntil != 0 && part.StaleUntil <= began: // a new walsender has begun since the ATTACH, and sends the partition's new rows
			part.StaleUntil = 0
			if mayRead {
				part.Unsent, err = outboxsql.Examine(ctx, tx, t.Name, a, true)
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

// withParts returns a function for ChangeBoundary that replaces the boundary's partitions by parts. read is the boundary from which
// parts was worked out. If the stored one has another table or other partitions by now, the function changes nothing.
func withParts(read outboxsql.Boundary, parts map[uint32]outboxsql.Attached) func(outboxsql.Boundary) outboxsql.Boundary {
	return func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of == read.Of && maps.Equal(b.Parts, read.Parts) {
			b.Parts = parts
		}
		return b
	}
}

// attachedRows returns an SQL condition for the pending rows of the partitions that already had rows when they were attached. A slot
// never sends those. examined is false if there is no partition, or if not all could be examined. tidegate maintain then examines them
// itself.
func (r *Recorder) attachedRows(ctx context.Context, t *outboxsql.Table) (where string, examined bool) {
	attached, err := outboxsql.Attachments(ctx, r.SQL, t.Name)
	if err != nil || len(attached) == 0 {
		return "false", false
	}
	if may, err := outboxsql.MayRead(ctx, r.SQL, t.Name); err != nil || !may {
		return "false", false
	}
	var filled []string
	each := Counter{Timeout: max(time.Millisecond, describeFor/time.Duration(len(attached)))}
	err = each.read(ctx, r.SQL, func(tx pgx.Tx) error {
		for _, a := range attached {
			a.Updated = false // ignore updates: another relay may have made them before the first start
			unsent, err := outboxsql.Examine(ctx, tx, t.Name, a, false)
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
