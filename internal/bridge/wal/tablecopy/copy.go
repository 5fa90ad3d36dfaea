// Package tablecopy publishes the existing rows of tables while their changes keep streaming. copyRows, in this file, is the procedure.
// A window keeps a chunk up to date until the stream has caught up with it, a job does the I/O, and the Copier starts jobs.
package tablecopy

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// world is what a copy acts on: a job, or the model that tests it.
type world interface {
	// awaitWriters returns when the transactions that are writing to the table now have ended.
	awaitWriters(ctx context.Context) error
	// awaitUnparked returns when the table has no parked rows, and reports whether one was discarded during the run.
	awaitUnparked(ctx context.Context) (discarded bool, err error)
	// recall reads what the stream has of the run after run.From. publish leaves that out.
	recall(ctx context.Context, run *changes.Run) error
	// read opens the window and reads the rows after run.After, up to a key.
	read(ctx context.Context, run *changes.Run, upto []string) (*catalog.Chunk, error)
	// announce sets From to the end of the stream, and saves the run in the checkpoint. Unless oldest is nil, it saves that one's After,
	// From and Rows instead.
	announce(ctx context.Context, run, oldest *changes.Run) error
	// publish waits until the stream has passed every transaction that is visible now, and puts the window's content there. It returns
	// false if the window had to give it up. For a marker it waits until that is stored, and returns false if it has met parked rows.
	publish(ctx context.Context) (bool, error)
	// unstored returns how many chunks were published from the oldest on that is neither stored nor parked.
	unstored() int
	// awaitStored returns when there are none.
	awaitStored(ctx context.Context) error
	// pause waits before a chunk is read again.
	pause(ctx context.Context) error
}

// copyRows carries a run on to its end. It announces each step in the checkpoint first. So a crash leaves one marker or one range
// of keys in doubt, and recall finds out which of those messages are stored. The next chunk is read while earlier ones are on their way, so
// the range begins with the oldest of those.
func copyRows(ctx context.Context, in world, w *window, run *changes.Run) error {
	// A commit can be streamed before it is visible. The window notices that from now on; earlier ones are waited for.
	w.reset()
	if err := in.awaitStored(ctx); err != nil {
		return err
	}
	if err := in.awaitWriters(ctx); err != nil {
		return err
	}
	if err := in.recall(ctx, run); err != nil {
		return err
	}

	if run.Sending == "" || run.Sending == changes.SnapshotBegin {
		if err := frame(ctx, in, w, run, changes.SnapshotBegin); err != nil {
			return err
		}
		run.Sending = changes.Existing
	}

	// greatest is the table's last key at the first reading. Rows beyond it come from the stream, so a growing table is not chased.
	var greatest []string
	// inFlight has, for each chunk on its way, the run as it was before that chunk.
	var inFlight []changes.Run
	for more := run.Sending != changes.SnapshotEnd; more; {
		// A range in doubt is finished first. It may hold more rows by now than fit into a chunk.
		upto := greatest
		inDoubt := run.Upto != nil
		if inDoubt {
			upto = run.Upto
		}

		chunk, err := in.read(ctx, run, upto)
		if err != nil {
			return err
		}
		sent, err := send(ctx, in, w, run, chunk, &inFlight)
		if err != nil {
			return err
		}
		if !sent {
			if err := in.pause(ctx); err != nil {
				return err
			}
			continue
		}

		// Until an announcement saves this, a crash leaves the same range in doubt.
		run.Rows += int64(len(chunk.Rows))
		run.Estimate = chunk.Estimate
		switch {
		case !inDoubt:
			run.Upto = nil
			more = chunk.More
		case !chunk.More:
			// The range in doubt is finished, and the copy goes on after its end.
			chunk.Last = run.Upto
			run.Upto = nil
		}
		if chunk.Last != nil {
			run.After = chunk.Last
		}
		if upto == nil {
			greatest = chunk.Greatest
		}
	}

	if err := in.awaitStored(ctx); err != nil {
		return err
	}
	return frame(ctx, in, w, run, changes.SnapshotEnd)
}

// send publishes a chunk. It returns false if the chunk has to be read again. An empty chunk counts as sent. If run.Upto is set, the range
// was announced before. Otherwise send sets it to the chunk's last key, and announces it. It drops the stored chunks from inFlight, and
// adds this one.
func send(ctx context.Context, in world, w *window, run *changes.Run, chunk *catalog.Chunk, inFlight *[]changes.Run) (bool, error) {
	if ok, err := w.hold(chunk); !ok || len(chunk.Rows) == 0 {
		return ok, err
	}
	*inFlight = (*inFlight)[len(*inFlight)-in.unstored():]
	if run.Upto == nil {
		var oldest *changes.Run
		if len(*inFlight) > 0 {
			oldest = &(*inFlight)[0]
		}
		run.Upto = chunk.Last
		if err := in.announce(ctx, run, oldest); err != nil {
			return false, err
		}
	}
	sent, err := in.publish(ctx)
	if sent {
		*inFlight = append(*inFlight, *run)
	}
	return sent, err
}

// frame publishes a marker of a full copy. At the end, consumers remove the rows that they have not heard of since the beginning. So no
// parked row may cross a marker, and there is no end after one was discarded.
func frame(ctx context.Context, in world, w *window, run *changes.Run, marker changes.Action) error {
	if !run.IsFull() {
		return nil
	}
	for sent := false; !sent; {
		discarded, err := in.awaitUnparked(ctx)
		if err != nil {
			return err
		}
		if discarded && marker == changes.SnapshotEnd {
			return nil
		}
		if run.Sending != marker {
			run.Sending = marker
			if err := in.announce(ctx, run, nil); err != nil {
				return err
			}
		}
		w.holdMarker(marker)
		if sent, err = in.publish(ctx); err != nil {
			return err
		}
	}
	return nil
}
