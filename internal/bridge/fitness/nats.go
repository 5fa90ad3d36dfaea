package fitness

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// optional makes a request that a session does not need, and reports whether it was answered. A denied one is not made again.
func (c *Checker) optional(ctx context.Context, name string, request func(context.Context) error) bool {
	if c.denied[name] {
		return false
	}
	err := c.link.Ask(ctx, request)
	c.denied[name] = errors.Is(err, nats.ErrPermissionViolation)
	return err == nil
}

// checkStreams checks that each stream takes its subjects, or may be created or extended.
func (c *Checker) checkStreams(ctx context.Context, src *source.Source, conn *publish.Conn, cp *publish.Checkpoint) error {
	src.RecallSubjects(cp)
	var account Account
	c.optional(ctx, "account", func(ctx context.Context) (err error) {
		account.Info, err = conn.JetStream().AccountInfo(ctx)
		return err
	})

	for _, sc := range c.config.Streams {
		subjects := src.Subjects(sc.Name)
		if len(subjects) == 0 {
			continue
		}

		var review *publish.Review
		err := c.link.Ask(ctx, func(ctx context.Context) (err error) {
			review, err = conn.ReviewStream(ctx, source.StreamConfig(sc), subjects, cp.Records(sc.Name))
			return err
		})
		switch {
		case err != nil:
		case review.Refused != nil:
			err = review.Refused
		case !review.Exists:
			err = checkRoom(conn, &account, sc)
			if err == nil {
				err = c.checkChange(ctx, conn, "CREATE", sc.Name, review.Subjects)
			}
		case !slices.Equal(review.Subjects, review.Config.Subjects):
			err = c.checkChange(ctx, conn, "UPDATE", sc.Name, review.Subjects)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRoom checks that the servers and the account have room for a new stream. It adds the stream to account, so call it once for each. A limit
// that is not known counts as met.
func checkRoom(conn *publish.Conn, account *Account, sc config.Stream) error {
	servers := 0 // an upper bound, or 0 if none is known
	switch nc := conn.JetStream().Conn(); {
	case conn.BehindLeaf():
	case conn.StandsAlone():
		servers = 1
	case len(nc.DiscoveredServers()) > 0:
		servers = len(nc.Servers())
	}
	if servers > 0 && sc.Replicas > servers {
		return &publish.StreamError{
			Stream: sc.Name, Reason: fmt.Sprintf("its %d replicas need as many servers, and NATS has %d", sc.Replicas, servers),
			Fix: "lower streams[].replicas, or add servers to the cluster",
		}
	}
	if limit, why := account.Reserve(max(sc.Replicas, 1), sc.MaxBytes); limit != NoLimit {
		return &publish.StreamError{Stream: sc.Name, Reason: why, Fix: "change the stream's settings, or the limits that `nats account info` shows"}
	}
	return nil
}

// checkChange checks that the user may create or update a stream, and that it can get its subjects. request is CREATE or UPDATE, as in the
// subject of the JetStream API.
func (c *Checker) checkChange(ctx context.Context, conn *publish.Conn, request, stream string, subjects []string) error {
	for _, subject := range subjects {
		other := ""
		c.optional(ctx, "streams", func(ctx context.Context) (err error) {
			other, err = OtherStream(ctx, conn, stream, subject)
			return err
		})
		switch {
		case BeginsWithWildcard(subject) || subject == ">":
			return &publish.StreamError{Stream: stream, Reason: "subject " + subject + " begins with a wildcard", Fix: "list the stream's subjects in streams[].subjects"}
		case other != "":
			return &publish.StreamError{
				Stream: stream, Reason: "subject " + subject + " overlaps those of stream " + other,
				Fix: "use that stream, or change its subjects or the subject template",
			}
		}
	}
	return c.mayPublish(ctx, conn, source.API(conn)+"STREAM."+request+"."+stream)
}

// checkGrants checks that the user may publish events, check them, and save its progress.
func (c *Checker) checkGrants(ctx context.Context, src *source.Source, conn *publish.Conn) error {
	var subjects []string
	for _, o := range src.All() {
		if o.Refused == nil {
			subjects = append(subjects, o.Route.Subjects(), source.API(conn)+"STREAM.MSG.GET."+o.StreamName)
		}
	}
	if !src.Polls() {
		key := source.CheckpointSubject(conn, c.config.Source.Name)
		subjects = append(subjects, key, source.API(conn)+"STREAM.INFO."+publish.ParkedStream)
	}
	return c.mayPublish(ctx, conn, subjects...)
}

// mayPublish returns an error if the server says that one of the patterns is denied as a whole. A part may be all that the rows need. If the
// server does not tell the permissions, it returns nil.
func (c *Checker) mayPublish(ctx context.Context, conn *publish.Conn, patterns ...string) error {
	var grants *publish.Grants
	known := c.optional(ctx, "grants", func(ctx context.Context) (err error) {
		grants, err = conn.Grants(ctx)
		return err
	})
	for _, pattern := range patterns {
		if known && deniesAll(grants.Publish, pattern) {
			return &publish.RefusedError{
				Doing: "check permissions", Err: fmt.Errorf("the NATS user may not publish to %s", pattern),
				Fix: natsuser.BridgeIsRefused,
			}
		}
	}
	return nil
}

func deniesAll(g publish.Grant, pattern string) bool {
	within := func(list []string) []string { return event.IntersectSubjects([]string{pattern}, list) }
	if slices.Contains(within(g.Deny), pattern) {
		return true
	}
	return !g.Everything && len(within(g.Allow)) == 0
}
