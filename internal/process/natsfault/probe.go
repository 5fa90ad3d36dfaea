package natsfault

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// At returns the error of a request to the JetStream API, marked with what the connection shows about it. After a timeout, the caller must know
// that the connected server itself answers. nil stays nil.
func At(js jetstream.JetStream, err error) error {
	nc := js.Conn()
	if Of(err) != Unanswered || !nc.IsConnected() {
		return err
	}

	runsJetStream, _ := nc.ConnectedServerJetStream()
	domain := js.Options().Domain
	inOtherDomain := domain != "" && domain != nc.ConnectedDomain()
	leafWithoutJetStream := !runsJetStream && IsLoneLeaf(nc)
	throughLeaf := inOtherDomain || leafWithoutJetStream

	nobodyListens := errors.Is(err, nats.ErrNoResponders)
	mayBeDenied := !nobodyListens && errors.Is(nc.LastError(), nats.ErrPermissionViolation) // a denied request gets no answer
	switch {
	case throughLeaf && !mayBeDenied:
		return Mark(err, NoHub)
	case nobodyListens && !runsJetStream:
		return Mark(err, NoJetStream)
	}
	return err
}

// IsLoneLeaf reports whether the connected server is a leaf node outside a cluster. Such a server gives its own name as that of its cluster.
func IsLoneLeaf(nc *nats.Conn) bool {
	cluster := nc.ConnectedClusterName()
	return cluster != "" && cluster == nc.ConnectedServerName() && len(nc.Servers()) == 1
}

// CheckLeader returns an error with the fault NoQuorum if a replica has answered for a stream that has no leader.
func CheckLeader(info *jetstream.StreamInfo) error {
	if info.Config.Replicas > 1 && info.Cluster != nil && info.Cluster.Leader == "" {
		return Mark(fmt.Errorf("stream %s has no leader", info.Config.Name), NoQuorum)
	}
	return nil
}

// ReadStream returns the state of a stream that has a leader. Its error is marked as by At.
func ReadStream(ctx context.Context, js jetstream.JetStream, name string) (*jetstream.StreamInfo, error) {
	stream, err := js.Stream(ctx, name)
	if err != nil {
		return nil, At(js, err)
	}
	return stream.CachedInfo(), CheckLeader(stream.CachedInfo())
}

// probeTimeout limits all requests of a probe.
const probeTimeout = 3 * time.Second

// Probe asks for streams, to learn why writes to them get no answer. It returns a fault of JetStream, Unanswered if it cannot tell, or "" if
// JetStream answers for all. The user must be allowed to ask for each stream.
func Probe(ctx context.Context, js jetstream.JetStream, streams []string) Fault {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if js.Conn().FlushWithContext(ctx) != nil {
		return Unanswered
	}

	for _, name := range streams {
		_, err := ReadStream(ctx, js, name)
		switch fault := Of(err); {
		case fault.IsOfJetStream():
			return fault
		case fault != "":
			return Unanswered
		}
	}
	return ""
}
