package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/httpclient"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

func checkStorage(_ context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		c := s.info.Config
		if c.Storage == jetstream.MemoryStorage {
			return found(Warn, fmt.Sprintf("memory, %s: acknowledged messages are lost if every server that holds one is down at the same time", copies(c.Replicas)),
				replaceStream(f.config, f.source, f.outboxes, s)...)
		}
		return ok("file")
	})
}

// replaceStream returns the steps for moving to a new stream with file storage. The storage of an existing stream cannot be changed.
func replaceStream(cfg *config.Config, src *source.Source, outboxes []*source.Outbox, s *stream) []Step {
	other := s.name + "_FILE"
	steps := []Step{
		step(Do, "stop the bridge, and let consumers read the stream to its end"),
		step(Do, "find out who else publishes to %s, and move them too. Then free its subjects with nats stream edit %s --subjects=%s",
			s.name, shquote.Word(s.name), shquote.Quoted("retired."+s.name)),
		step(Config, "streams[%d].name: %s", streamAt(cfg, s.name), config.InlineYAML(other)),
	}
	return append(steps, moveTo(src, outboxes, s.name, other)...)
}

func copies(n int) string {
	if n <= 1 {
		return "one copy"
	}
	return fmt.Sprintf("%d copies", n)
}

func checkReplicas(ctx context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		have := s.info.Config.Replicas
		want := f.config.Streams[streamAt(f.config, s.name)].Replicas
		isReplicated := s.review.Exists && have > 1
		if want > 1 && !isReplicated && natsIsStandalone(f.nats) {
			return noCluster(f.config, f.checkpoint, s, want)
		}
		if have < want && !natstier.Allows(f.account, want) {
			return found(Warn, fmt.Sprintf("%s, but the configuration says %d, and %s", copies(have), want, natstier.Lacks(want)),
				step(Config, "streams[%d].replicas: %d", streamAt(f.config, s.name), have))
		}
		if have < want {
			return found(Warn, fmt.Sprintf("%s, but the configuration says %d: tidegate run does not change the replicas of existing streams", copies(have), want), edit(s.name, "replicas", want))
		}
		if have < natstier.SafeReplicas && mayReplicate(f.nats, f.account) {
			return f.tooFewCopies(ctx, s)
		}
		if want == 0 && !s.review.Exists && !natsIsStandalone(f.nats) {
			return ok("tidegate run chooses the number: three if the servers and the account have room for them")
		}

		if away := s.peersAway(); len(away) > 0 {
			return found(Warn, fmt.Sprintf("%s, but %s is offline or behind", copies(have), strings.Join(away, ", ")),
				step(Do, "restore the server; to check: nats server report jetstream"))
		}
		return ok("%s", copies(have))
	})
}

// natsIsStandalone reports whether the connected server runs JetStream for the streams, and is in no cluster.
func natsIsStandalone(conn *publish.Conn) bool { return conn.StandsAlone() && !conn.BehindLeaf() }

// noCluster returns the finding for a stream that is configured with several replicas on a single server.
func noCluster(cfg *config.Config, checkpoint *publish.Checkpoint, s *stream, replicas int) Finding {
	finding := found(Fail, fmt.Sprintf("the configuration says %d replicas, but this nats-server is in no cluster", replicas),
		step(Config, "streams[%d].replicas: 1", streamAt(cfg, s.name)), aside("or make the server part of a cluster"))
	finding.Why = "a server outside a cluster refuses to create a stream with more than one replica"
	if s.review.Exists && checkpoint != nil { // neither the stream nor the checkpoint's bucket has to be created
		finding.Level = Warn
	}
	return finding
}

// peersAway returns the servers whose copy of the stream is offline or behind.
func (s *stream) peersAway() (names []string) {
	if s.info.Cluster == nil {
		return nil
	}
	for _, peer := range s.info.Cluster.Replicas {
		if peer.Offline || !peer.Current {
			names = append(names, peer.Name)
		}
	}
	return names
}

// mayReplicate reports whether the streams are in a cluster, and in an account that allows replicas.
func mayReplicate(conn *publish.Conn, account *jetstream.AccountInfo) bool {
	if conn.StandsAlone() || conn.BehindLeaf() {
		return false
	}
	return natstier.Allows(account, natstier.SafeReplicas)
}

// tooFewCopies returns the finding for a stream that needs every server that holds it. Two copies do too, because a write needs a majority.
func (f *Facts) tooFewCopies(ctx context.Context, s *stream) Finding {
	var fix []Step
	isGranted := func(subject string) bool { return f.grants != nil && f.grants.Publish.Allows(subject) }
	if seen := fitness.JetStreamServers(ctx, f.nats, isGranted); seen < natstier.SafeReplicas {
		fix = append(fix, step(Do, "first make sure that the cluster has three servers with JetStream; %d answered", seen))
	}
	fix = append(fix, step(Config, "streams[%d].replicas: %d", streamAt(f.config, s.name), natstier.SafeReplicas))
	for _, st := range f.stores {
		concerned := st.name == s.name || strings.HasPrefix(st.name, "KV_")
		if concerned && st.info != nil && st.info.Config.Replicas < natstier.SafeReplicas {
			fix = append(fix, edit(st.name, "replicas", natstier.SafeReplicas))
		}
	}

	finding := found(Warn, copies(s.info.Config.Replicas)+" in a cluster: nothing is stored while a server that holds it is down", fix...)
	finding.Why = "with three replicas, events are stored during the restart or the loss of any one server"
	return finding
}

// monitored holds settings that the monitoring port shows and clients cannot read.
type monitored struct {
	Storage  int64 `json:"storage"`
	Reserved int64 `json:"reserved_storage"`
	Config   struct {
		MaxStorage   int64         `json:"max_storage"`
		SyncAlways   bool          `json:"sync_always"`
		SyncInterval time.Duration `json:"sync_interval"`
	} `json:"config"`
}

// checkPubAck checks how durable a message is when it is acknowledged.
func checkPubAck(ctx context.Context, f *Facts) []Finding {
	seen, err := askMonitor(ctx, f.options.Monitor)
	return f.eachStream(func(s *stream) Finding {
		c := s.info.Config
		switch {
		case s.review.Unsynced:
			return found(Fail, "persist_mode async: a message is acknowledged before it is written, and a killed server loses it",
				step(Do, "publish to a new stream that is created without --persist-mode=async"))
		case c.Storage == jetstream.MemoryStorage:
			return ok("%s in memory: see stream-storage", copies(c.Replicas))
		case err != nil:
			finding := couldNotCheck("sync_interval", err)
			finding.Why = fmt.Sprintf("with %s in files, an acknowledged message survives a killed server. Whether it survives a power failure depends on sync_interval, 2 minutes by default", copies(c.Replicas))
			finding.Fix = []Step{
				step(Do, "pass the URL of the server's monitoring port: tidegate doctor --nats-monitor http://HOST:8222"),
				step(NATSConf, "jetstream { sync_interval: always }"),
			}
			return finding
		case seen.Config.SyncAlways:
			return ok("%s, synced to disk before a message is acknowledged (sync_interval: always)", copies(c.Replicas))
		case c.Replicas > 1:
			return ok("%d copies, flushed every %s: a power failure of all servers at once can lose the messages acknowledged since the last flush", c.Replicas, seen.Config.SyncInterval)
		}
		return found(Warn, fmt.Sprintf("one copy, flushed every %s: a power failure can lose the messages acknowledged since the last flush", seen.Config.SyncInterval),
			step(NATSConf, "jetstream { sync_interval: always }"))
	})
}

var (
	errNoMonitor  = errors.New("only the server's monitoring port shows it")
	errOldMonitor = errors.New("the monitoring port of this server version does not show it")
)

// askMonitor requests /jsz from nats-server's monitoring port, at each call. With errOldMonitor, the figures of the storage in m are still valid.
func askMonitor(ctx context.Context, monitor string) (m monitored, err error) {
	if monitor == "" {
		return m, errNoMonitor
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(monitor, "/")+"/jsz", nil)
	if err != nil {
		return m, err
	}
	answer, err := httpclient.Default.Do(request)
	if err != nil {
		return m, err
	}
	defer answer.Body.Close()

	if answer.StatusCode != http.StatusOK {
		return m, fmt.Errorf("%s answers %s", monitor, answer.Status)
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, 1<<20)).Decode(&m); err != nil {
		return m, err
	}
	if !m.Config.SyncAlways && m.Config.SyncInterval == 0 {
		return m, errOldMonitor
	}
	return m, nil
}
