package fitness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/permissions"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// denial is a request that NATS has denied. It holds for one login, and for a while, because the server may be reloaded.
type denial struct {
	drops uint64 // of the link
	until time.Time
}

// avoidDenied is how long a denied request is not made again. Each denial is an error in the server's log.
const avoidDenied = 10 * time.Minute

// optional makes a request that a session does not need, unless it was denied lately.
func (c *Checker) optional(ctx context.Context, name string, request func(context.Context) error) {
	drops := c.link.State().Drops
	if last := c.denied[name]; last.drops == drops && time.Now().Before(last.until) {
		return
	}
	if err := c.link.Ask(ctx, request); errors.Is(err, nats.ErrPermissionViolation) {
		c.denied[name] = denial{drops: drops, until: time.Now().Add(avoidDenied)}
	}
}

// checkStreams checks that each stream takes its subjects, or may be created or extended.
func (c *Checker) checkStreams(ctx context.Context, src *source.Source, conn *publish.Conn, cp *publish.Checkpoint) error {
	src.RecallSubjects(cp)
	var info *jetstream.AccountInfo
	c.optional(ctx, "account", func(ctx context.Context) (err error) {
		info, err = conn.JetStream().AccountInfo(ctx)
		return err
	})

	var stores []natstier.Store
	for _, sc := range c.config.Streams {
		subjects := src.Subjects(sc.Name)
		if len(subjects) == 0 {
			continue
		}

		var review *publish.Review
		err := c.link.Ask(ctx, func(ctx context.Context) (err error) {
			review, err = conn.ReviewStream(ctx, source.StreamConfig(sc, cp.MaxAge(sc.Name)), subjects, cp.Records(sc.Name))
			return err
		})
		switch {
		case err != nil:
		case review.Refused != nil:
			err = review.Refused
		case !review.Exists:
			err = c.checkChange(ctx, conn, "CREATE", sc.Name, review.Subjects)
		case !slices.Equal(review.Subjects, review.Config.Subjects):
			err = c.checkChange(ctx, conn, "UPDATE", sc.Name, review.Subjects)
		}
		if err != nil {
			return err
		}

		store := natstier.Store{Name: sc.Name, Replicas: sc.Replicas, Size: sc.MaxBytes}
		if review.Exists {
			store.Existing = &review.Config
			if !sc.Create { // its replicas are not the bridge's choice
				store.Replicas = review.Config.Replicas
			}
		}
		stores = append(stores, store)
	}
	return checkRoom(info, stores, MostServers(conn))
}

// checkRoom checks that the servers and the account have room for the streams that do not exist yet. A limit that is not known counts as met.
func checkRoom(info *jetstream.AccountInfo, stores []natstier.Store, servers int) error {
	account, plan := natstier.NewAccount(info, stores), natstier.Plan(info, stores, servers)
	for _, s := range stores {
		if s.Existing != nil {
			continue
		}
		switch limit, why := account.Reserve(plan[s.Name], s.Size); {
		case servers > 0 && s.Replicas > servers:
			return &publish.StreamError{
				Stream: s.Name, Reason: fmt.Sprintf("its %d replicas need as many servers, and NATS has %d", s.Replicas, servers),
				Fix: "lower streams[].replicas, or add servers to the cluster",
			}
		case limit == natstier.Replicas:
			return &publish.StreamError{Stream: s.Name, Reason: why, Fix: natstier.Advice(info, servers == 1)}
		case limit != natstier.NoLimit:
			return &publish.StreamError{Stream: s.Name, Reason: why, Fix: "change the stream's settings, or the limits that `nats account info` shows"}
		}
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
	return mayPublish(ctx, conn, source.PermittedAPI(conn)+"STREAM."+request+"."+stream)
}

// mayPublish returns an error if the server says that a subject is denied. If the server does not tell the permissions, it returns nil.
func mayPublish(ctx context.Context, conn *publish.Conn, subject string) error {
	if grant := permissions.Ask(ctx, conn); grant != nil && permissions.DeniesAll(*grant, subject) {
		return permissions.Denial(subject)
	}
	return nil
}
