package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/publish"
)

func checkNATS(_ context.Context, f *Facts) []Finding {
	if f.natsErr != nil {
		var connect *publish.ConnectError
		seen := oneLine(f.natsErr)
		if errors.As(f.natsErr, &connect) {
			seen = connect.Servers + ": " + oneLine(connect.Err)
		}
		if fault := natsfault.Of(f.natsErr); fault.IsNamed() {
			seen = fault.Title() + ": " + seen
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
	return slices.Concat(one(ok("%s", seen)), atSign(f.nats, false), natsCertificates(f.nats))
}

// checkJetStream judges the answers to the earlier requests for streams. It makes no request, so withJetStream can call it for every check.
// With a connection, f.streams is not empty.
func checkJetStream(_ context.Context, f *Facts) []Finding {
	answered := false
	for _, s := range f.streams {
		err := natsfault.At(f.nats.JetStream(), s.err)
		if err == nil {
			answered, err = true, s.checkLeader()
		}

		switch fault := natsfault.Of(err); {
		case fault == natsfault.NoHub, fault == natsfault.NoQuorum, fault == natsfault.OldServer:
			return one(found(Fail, fault.Title()+": request"+inDomain(f.nats)+": "+oneLine(err), step(Do, "%s", fault.Step())))
		case fault == natsfault.NoAccountJetStream:
			return one(found(Fail, fault.Title(), enableJetStream(f.jwt)...))
		case fault == natsfault.NoJetStream, errors.Is(err, nats.ErrNoResponders):
			return one(found(Fail, "the server has no JetStream, or it does not answer"+inDomain(f.nats),
				step(Do, "%s", natsfault.NoJetStream.Step()), step(NATSConf, "jetstream: enabled")))
		}
	}

	if answered {
		return one(ok("enabled"))
	}
	return one(couldNotCheck("whether JetStream is enabled", f.streams[0].err))
}

// checkLeader returns an error if the stream exists, and has no leader.
func (s *stream) checkLeader() error {
	if s.info == nil {
		return nil
	}
	return natsfault.CheckLeader(s.info)
}

func inDomain(conn *publish.Conn) string {
	if d := conn.JetStream().Options().Domain; d != "" {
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

	all := bucketLimits(f.bucket)
	if f.checkpoint == nil {
		return append(all, ok("no checkpoint of source %s yet", f.config.Source.Name))
	}
	return append(all, ok("checkpoint of source %s, written at %s UTC, up to LSN %s", f.checkpoint.Source, f.checkpoint.WrittenAt.UTC().Format("2006-01-02 15:04:05"), f.checkpoint.Confirmable))
}

// bucketLimits returns a finding for each limit by which the server deletes entries of the checkpoints' bucket. The bridge
// creates it without any.
func bucketLimits(bucket *jetstream.StreamInfo) (all []Finding) {
	if bucket == nil {
		return nil
	}
	c := bucket.Config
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
