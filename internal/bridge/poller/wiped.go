package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CheckWiped returns errorpolicy.ErrWiped if NATS shows neither a stream that this process has used nor the source's records. Only this
// process knows then that the next start is no first one, so it must not end. Nor may it create a stream or the bucket, because
// nats-server would discard the files of that name that it could not decrypt.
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

// AcceptWiped lets the instances go on that CheckWiped keeps waiting for a stream. A recovery calls it before it creates that stream.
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
	_, err = key.Write(ctx, conn, streamRecord{AcceptedAt: time.Now()}, version)
	return errorpolicy.FromNATS(err)
}
