package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// switchPage explains how to change source.kind.
const switchPage = "docs/polling.md#switch"

// CheckKind returns an *exitcode.Error if the source was published with the other source.kind before. A slot and polling do not share their
// progress, so rows would be stored twice. A slot leaves a checkpoint in NATS, and polling leaves a mark. An operator who switches
// deletes them.
func (r Records) CheckKind(ctx context.Context) error {
	name := r.source.Config.Source.Name
	refuse := func(was string, at time.Time, former string) error {
		return &exitcode.Error{
			Code: exitcode.Usage,
			Err: fmt.Errorf("start source %q with source.kind: %s: %s %s, so its rows would be stored twice",
				name, r.source.Config.Source.Kind, was, at.UTC().Format(time.DateTime)),
			Hint: "set source.kind: " + former + ", or another source.name; to switch, follow " + switchPage,
		}
	}
	mark, err := polledMark(ctx, r.conn, name)
	switch {
	case err != nil:
		return errorpolicy.FromNATS(err)
	case isPolled(mark) && !r.source.Polls():
		return refuse("it is polled since", mark.At, "poll")
	case isPolled(mark) || !r.source.Polls():
		return nil // the checkpoint was looked for before the mark was written. A server takes 0.7 s to answer that there is none.
	}
	cp, err := r.conn.ReadCheckpoint(ctx, name)
	if err != nil || cp == nil {
		return errorpolicy.FromNATS(err)
	}
	return refuse("slot "+cp.Identity.Slot+" has published it until", cp.WrittenAt, "wal")
}

// MarkPolled records in NATS that the source is polled.
func (r Records) MarkPolled(ctx context.Context) error {
	mark, err := polledMark(ctx, r.conn, r.source.Config.Source.Name)
	if err != nil || isPolled(mark) {
		return errorpolicy.FromNATS(err)
	}
	revision := uint64(0)
	if mark != nil {
		revision = mark.Seq
	}
	_, err = r.conn.Put(ctx, parking.PolledKey(r.source.Config.Source.Name), nil, revision)
	if errors.Is(err, publish.ErrChanged) { // by another instance, for the same reason
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// CheckPolledFormat returns an error if a newer tidegate has changed the format of a polling source's state.
func (r Records) CheckPolledFormat(ctx context.Context) error {
	_, err := polledMark(ctx, r.conn, r.source.Config.Source.Name)
	return errorpolicy.FromNATS(err)
}

// polledFormat is the format of a polling source's state. Its mark is empty; that of a later format is {"version": n}.
const polledFormat = 2

// polledMark returns the entry that MarkPolled has written, nil if there is none. A mark of a newer format is an error.
func polledMark(ctx context.Context, conn *publish.Conn, source string) (*publish.Message, error) {
	mark, err := conn.Get(ctx, parking.PolledKey(source))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	var format struct{ Version int }
	if mark != nil && json.Unmarshal(mark.Data, &format) == nil && format.Version > polledFormat {
		return nil, parking.Newer(mark.Key(), fmt.Sprintf("version %d", format.Version))
	}
	return mark, err
}

// isPolled reports whether the mark exists, and was not deleted.
func isPolled(mark *publish.Message) bool {
	return mark != nil && mark.Header.Get("KV-Operation") == ""
}
