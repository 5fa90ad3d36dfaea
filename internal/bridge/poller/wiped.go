package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CheckWiped returns errorpolicy.ErrWiped if NATS seems to have lost all its data: the source's records are gone, and so is
// a stream that this process has used. That also happens if nats-server is started with the wrong encryption key.
//
// The process must then keep running and wait. Only it knows that the source has published before, and a new process could
// take the empty server for a first start. It must not create the stream or the bucket either. nats-server would then
// discard the files of that name that it could not decrypt.
func (s *Streams) CheckWiped(ctx context.Context, r *instance.Resources) error {
	if s.byName == nil {
		return nil
	}
	forgotten, err := records.Of(r.Source, r.Conn).NeverPolled(ctx)
	if err != nil || !forgotten {
		return err
	}
	for name, w := range s.byName {
		w.conn = r.Conn
		if err := w.read(ctx); err != nil {
			return errorpolicy.FromNATS(err)
		}
		if !w.used {
			continue
		}
		_, err := r.Conn.OpenStream(ctx, name, r.Source.Subjects(name))
		if publish.IsLoss(err) {
			err = fmt.Errorf("open stream %s: %w", name, errorpolicy.ErrWiped)
		}
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}

// AcceptWiped records that an operator has accepted the loss of a stream after NATS lost all its data. Instances that wait
// because of CheckWiped then go on. A recovery calls it before it creates the stream again. It does nothing if NATS still
// has the source's records, or if the source uses a slot.
func AcceptWiped(ctx context.Context, src *source.Source, conn *publish.Conn, stream string) error {
	if !src.Polls() {
		return nil
	}
	forgotten, err := records.Of(src, conn).NeverPolled(ctx)
	if err != nil || !forgotten {
		return err
	}
	name := src.Config.Source.Name
	if _, err := conn.EnsureParkedBucket(ctx, src.Replicas(), false, parking.Prefixes(name)...); err != nil {
		return errorpolicy.FromNATS(err)
	}
	key := streamKey(name, stream)
	_, version, err := key.Read(ctx, conn)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	_, err = key.Write(ctx, slotlock.None, conn, streamRecord{AcceptedAt: time.Now()}, version)
	return errorpolicy.FromNATS(err)
}
