package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/publish"
)

// uncoveredEvents returns a finding if a stream with retention interest may lack a consumer for some events.
// The result is true with every finding, also with one that says that the consumers could not be read.
func uncoveredEvents(ctx context.Context, conn *publish.Conn, s *stream) (Finding, bool) {
	if s.info.Config.Retention != jetstream.InterestPolicy {
		return Finding{}, false
	}

	var in publish.Interest
	st, err := conn.OpenStream(ctx, s.name, s.subjects)
	if err == nil {
		in, err = st.ReadInterest(ctx)
	}

	fix := step(Do, "give %s a consumer for every subject, or publish to a stream with retention limits", s.name)
	switch {
	case err != nil:
		return couldNotCheck("the stream's consumers", err), true
	case len(in.Filters) == 0:
		return found(Fail, "Interest, and no consumer: the stream would drop every event, so the rows wait", fix), true
	case in.Unknown != "":
		return found(Warn, "Interest: events that match no consumer's filter are dropped unnoticed, because "+in.Unknown, fix), true
	}

	for _, subject := range s.subjects {
		if !st.Keeps(subject) {
			return found(Warn, fmt.Sprintf("Interest, with consumers only for %s: other events of %s wait", strings.Join(in.Filters, ", "), subject), fix), true
		}
	}
	return Finding{}, false
}

// inLocalDomain returns a stream that acknowledges the subjects of s in the domain of the connected server, if the bridge uses
// another domain. It returns "" if there is none, or if the user may not ask.
// Any failed request also counts as none. Of several, it returns the last.
func inLocalDomain(ctx context.Context, conn *publish.Conn, refused *refusals, grants *publish.Grants, s *stream) (other string) {
	js := conn.JetStream()
	if js.Options().Domain == "" || grants == nil || !grants.Publish.Allows("$JS.API.INFO") {
		return ""
	}

	_ = refused.ask(ctx, func(ctx context.Context) error { // a leaf node may have no JetStream
		local, err := jetstream.New(js.Conn())
		if err != nil {
			return err
		}
		if account, err := local.AccountInfo(ctx); err != nil || account.Domain == js.Options().Domain {
			return err
		}

		for _, subject := range s.subjects {
			for info := range local.ListStreams(ctx, jetstream.WithStreamListSubject(subject)).Info() {
				if !info.Config.NoAck {
					other = info.Config.Name
				}
			}
		}
		return nil
	})
	return other
}
