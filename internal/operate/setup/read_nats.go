package setup

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/pflag"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// natsTimeout bounds the look at NATS.
const natsTimeout = 5 * time.Second

// NATS is what NATS shows about the stream that a new file gets. It is zero if NATS was not reached.
type NATS struct {
	// WantsLogin means that NATS has refused the connection for its credentials, or for lack of any. All else is zero then.
	WantsLogin bool

	// Stream is the name of the stream.
	Stream string
	// Subjects are those that the stream takes, if it exists.
	Subjects []string

	// Servers is how many servers were seen to run JetStream, if the stream is missing. There may be more.
	Servers int
	// AccountHasRoom means that the account's limits were read, and allow the missing stream with three replicas.
	AccountHasRoom bool
	// TierReplicas is the number of replicas to choose if the account has no tier for one replica. Otherwise it is 0.
	TierReplicas int
	// NeedsSize means that the stream is missing, and that the account requires max_bytes for it.
	NeedsSize bool
}

// readNATS looks at the stream that a new file gets. It has no error: what cannot be read stays zero. The account and the servers are read only
// for a missing stream.
func readNATS(ctx context.Context, flags *pflag.FlagSet) NATS {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()

	conn, wanted, err := dial(ctx, flags)
	if err != nil {
		return NATS{WantsLogin: errors.Is(err, nats.ErrAuthorization)}
	}
	defer conn.Close()
	n := NATS{Stream: wanted.Name}

	stream, err := conn.JetStream().Stream(ctx, wanted.Name)
	if err == nil {
		n.Subjects = stream.CachedInfo().Config.Subjects
		return n
	}
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return n
	}

	if info, err := conn.JetStream().AccountInfo(ctx); err == nil {
		account := natstier.Account{Info: info}
		servers := fitness.MostServers(conn)
		plan := natstier.Plan(info, []natstier.Store{{Name: wanted.Name, Replicas: wanted.Replicas, Size: wanted.MaxBytes}}, servers)
		_, tier := account.Tier(plan[wanted.Name])
		n.NeedsSize = tier.Limits.MaxBytesRequired
		exceeded, _ := account.Reserve(natstier.SafeReplicas, wanted.MaxBytes)
		n.AccountHasRoom = exceeded == natstier.NoLimit
		if !natstier.Allows(info, 1) {
			n.TierReplicas = natstier.Choose(info, servers == 1)
		}
	}
	n.Servers = fitness.JetStreamServers(ctx, conn, func(string) bool { return true }) // the user's permissions are not known
	return n
}

// dial connects to the NATS of the flags and the environment. It also returns the stream that a new file gets.
func dial(ctx context.Context, flags *pflag.FlagSet) (*publish.Conn, config.Stream, error) {
	var text strings.Builder
	smallest := config.Draft{Values: map[string]string{"postgres.url": exampleURL}}
	if err := smallest.Write(&text); err != nil {
		return nil, config.Stream{}, err
	}

	cfg, _, err := config.Load(config.Options{Text: text.String(), Environ: os.Environ(), Flags: flags})
	if err != nil {
		return nil, config.Stream{}, err
	}
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, config.Stream{}, err
	}

	conn, err := src.DialNATS(ctx, publish.Hooks{})
	return conn, cfg.Streams[0], err
}
