package doctor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/publish"
)

func checkNATS(_ context.Context, f *Facts) []Finding {
	if f.natsErr != nil {
		var connect *publish.ConnectError
		seen := oneLine(f.natsErr)
		if errors.As(f.natsErr, &connect) {
			seen = connect.Servers + ": " + oneLine(connect.Err)
		}
		return one(found(Fail, seen, step(Do, "%s", publish.Explain(f.natsErr))))
	}

	version := f.nats.ServerVersion()
	seen := fmt.Sprintf("nats-server %s at %s", version, f.nats.NATS().ConnectedAddr())
	if f.nats.OlderThan(2, 9, 0) {
		return one(found(Fail, seen+": the oldest supported version is 2.9", step(Do, "upgrade nats-server")))
	}
	if f.nats.NATS().TLSRequired() {
		seen += ", TLS"
	}
	return append(one(ok("%s", seen)), f.atSign()...)
}

// checkJetStream detects a server without JetStream by the errors of the earlier requests for streams. The first conclusive one decides. It makes
// no request, so withJetStream can call it for every check. With a connection, f.streams is not empty.
func checkJetStream(_ context.Context, f *Facts) []Finding {
	for _, s := range f.streams {
		switch {
		case s.err == nil:
			return one(ok("enabled"))
		case errors.Is(s.err, jetstream.ErrJetStreamNotEnabledForAccount):
			return one(found(Fail, "it is not enabled for the user's account", f.enableJetStream()...))
		case errors.Is(s.err, jetstream.ErrJetStreamNotEnabled), errors.Is(s.err, nats.ErrNoResponders):
			return one(found(Fail, "the server has no JetStream, or it does not answer"+f.inDomain(),
				step(Do, "start nats-server with -js, or with this setting"), step(NATSConf, "jetstream: enabled")))
		}
	}
	return one(couldNotCheck("whether JetStream is enabled", f.streams[0].err))
}

func (f *Facts) inDomain() string {
	if d := f.nats.JetStream().Options().Domain; d != "" {
		return " in domain " + d
	}
	return ""
}

func checkCheckpoint(_ context.Context, f *Facts) []Finding {
	var broken *publish.CheckpointError
	switch {
	case errors.As(f.checkpointErr, &broken):
		return one(found(Fail, oneLine(f.checkpointErr), step(Do, "%s", broken.Hint())))
	case f.checkpointErr != nil:
		return one(couldNotCheck("the checkpoint", f.checkpointErr))
	}

	all := f.bucketLimits()
	if f.checkpoint == nil {
		return append(all, ok("no checkpoint of source %s yet", f.config.Source.Name))
	}
	return append(all, ok("checkpoint of source %s, written at %s UTC, up to LSN %s", f.checkpoint.Source, f.checkpoint.WrittenAt.UTC().Format("2006-01-02 15:04:05"), f.checkpoint.Confirmable))
}

// bucketLimits returns a finding for each limit by which the server deletes entries of the checkpoints' bucket. The bridge
// creates it without any.
func (f *Facts) bucketLimits() (all []Finding) {
	if f.bucket == nil {
		return nil
	}
	c := f.bucket.Config
	if c.MaxAge > 0 {
		all = append(all, found(Warn, fmt.Sprintf("KV bucket %s deletes entries after %s: the checkpoint of a bridge that is stopped or idle for longer is lost", publish.Bucket, c.MaxAge),
			edit(c.Name, "max-age", time.Duration(0))))
	}
	if c.Discard == jetstream.DiscardOld && (c.MaxMsgs > 0 || c.MaxBytes > 0) {
		all = append(all, found(Warn, fmt.Sprintf("KV bucket %s deletes its oldest entries when it is full, which may be this checkpoint", publish.Bucket),
			edit(c.Name, "discard", "new")))
	}
	return all
}
