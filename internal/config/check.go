package config

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/alert"
)

// check records problems with single values beyond their form, and with values that do not fit together.
// A path keeps only its first problem, so among the checks of one path the most basic comes first. Only checkPassword changes c.
func (l *loader) check(c *Config) {
	l.streams = map[string]*Stream{}
	for i := range slices.Backward(c.Streams) {
		l.streams[c.Streams[i].Name] = &c.Streams[i]
	}

	l.checkPostgres(c)
	l.checkSlot(c)
	l.checkStreams(c)
	l.checkOutboxes(c)
	l.checkTables(c)
	l.checkNATS(c.NATS)
	l.checkPublish(c)
	l.checkPoll(c)
	l.checkRetention(c)
	l.checkMonitor(c.Monitor)
	l.checkHTTP(c.HTTP)
}

// require records a problem with the value of path, unless ok or it already has one.
func (l *loader) require(ok bool, path, reason, hint string) {
	if !ok {
		l.problem(path, reason, hint)
	}
}

// compiled holds the patterns of matches, some of which run for each item of a list.
var compiled sync.Map

// matches reports whether s matches a constant pattern.
func matches(pattern, s string) bool {
	known, _ := compiled.Load(pattern)
	re, ok := known.(*regexp.Regexp)
	if !ok {
		re = regexp.MustCompile(pattern)
		compiled.Store(pattern, re)
	}
	return re.MatchString(s)
}

// fitsName reports whether s has the length of a name in PostgreSQL.
func fitsName(s string) bool { return s != "" && len(s) <= 63 }

// checkPostgres checks the login, the URLs and source.name. An empty postgres.url is checked too, because the PG* variables then apply.
func (l *loader) checkPostgres(c *Config) {
	l.checkPassword(&c.Postgres)
	for path, conn := range map[string]string{
		"postgres.url": c.Postgres.URL, "postgres.replication_url": c.Postgres.ReplicationURL, "postgres.lookup_url": c.Postgres.LookupURL,
	} {
		if conn == "" && path != "postgres.url" {
			continue
		}
		if err := CheckPostgresURL(conn); err != nil {
			l.problem(path, err.Error(), PostgresForm+"; to include a password, use "+path+fileSuffix)
		}
	}

	if !l.failed["postgres.url"] { // the default is the name of the database
		l.require(isSourceName(c.Source.Name), "source.name", "must be 1 to 64 letters, digits, _ or -", "write a short name, such as source.name: orders")
	}
}

func isSourceName(name string) bool { return matches(`^[A-Za-z0-9_-]{1,64}$`, name) }

func (l *loader) checkSlot(c *Config) {
	s := c.Slot
	l.require(matches(`^[a-z0-9_]{1,63}$`, s.Name), "slot.name", "must be 1 to 63 lower-case letters, digits or _", "write a name such as "+suggestSlot(s.Name))
	l.require(s.HeartbeatInterval == 0 || s.HeartbeatInterval >= time.Second, "slot.heartbeat_interval", "is shorter than 1s", "write 10s, or 0 for none")
	l.require(s.VerifyInterval == 0 || s.VerifyInterval >= time.Second, "slot.verify_interval", "is shorter than 1s", "write 30s, or 0 to switch verification off")
	l.require(fitsName(s.Publication), "slot.publication", "is empty or longer than 63 bytes", "write the publication's name")

	const features = "slot.features_publication"
	if s.FeaturesPublication == "" {
		l.require(!c.followsFeatures(), features,
			"is empty, and an outbox has geometry: wal", "write the publication's name, or remove the key for the default")
		return
	}
	l.require(fitsName(s.FeaturesPublication), features, "is longer than 63 bytes", "write the publication's name")
	l.require(s.FeaturesPublication != s.Publication, features,
		"is the same as slot.publication, which publishes only inserts", "write another name, or remove the key for the default")
}

// suggestSlot returns a name similar to s that PostgreSQL accepts for a slot.
func suggestSlot(s string) string {
	s = strings.Trim(regexp.MustCompile(`[^a-z0-9_]+`).ReplaceAllString(strings.ToLower(s), "_"), "_")
	return cmp.Or(s[:min(len(s), 63)], "tidegate")
}

func (l *loader) checkPublish(c *Config) {
	p := c.Publish
	l.require(p.MaxInFlight >= 1, "publish.max_in_flight", "is less than 1", "write at least 1; the default is 4096")
	l.require(p.MaxInFlightBytes >= 1<<20, "publish.max_in_flight_bytes", "is less than 1MiB", "write at least 1MiB; the default is 64MiB")
	l.require(p.AckTimeout >= 10*time.Millisecond, "publish.ack_timeout", "is shorter than 10ms", "write how long to wait for an acknowledgement; the default is 5s")
	l.require(p.MaxRow >= 1<<10, "publish.max_row", "is less than 1KiB", "write at least 1KiB; the default is 16MiB")
	l.require(p.MaxRow <= p.MaxInFlightBytes, "publish.max_row", "is more than publish.max_in_flight_bytes ("+formatSize(p.MaxInFlightBytes)+")",
		"raise publish.max_in_flight_bytes, or lower publish.max_row")
	l.checkMaxBytes("park.max_bytes", c.Park.MaxBytes)
	l.checkMaxBytes("nats.checkpoints_max_bytes", c.NATS.CheckpointsMaxBytes)
	l.require(c.Park.MaxRows >= 1, "park.max_rows", "is less than 1", "write at least 1; the default is 10000")
}

func (l *loader) checkPoll(c *Config) {
	p := c.Poll
	l.require(p.Batch >= 1 && p.Batch <= 10_000, "poll.batch", "is not between 1 and 10000", "write such a number; the default is 1000")
	l.require(p.MinDelay >= time.Millisecond, "poll.min_delay", "is shorter than 1ms", "write at least 1ms; the default is 50ms")
	l.require(p.MaxDelay >= p.MinDelay, "poll.max_delay", "is shorter than poll.min_delay", "raise it, or lower poll.min_delay")
	if !c.Polls() {
		return
	}

	if c.followsFeatures() {
		l.problem("source.kind", "is poll, and an outbox has geometry: wal, which needs a slot", "write geometry: lookup for that outbox")
	}
	applicationDeletes := slices.ContainsFunc(c.Outboxes, func(o Outbox) bool { return o.Rows == "deleted" })
	if applicationDeletes && p.Published == "delete" {
		l.problem("poll.published", "is delete, and an outbox has rows: deleted", "remove rows: deleted; the poller deletes the rows itself")
	}
}

// leastKeep is the shortest retention.keep beside a stream whose max_age is not given. It leaves a week to notice a loss, and a day to repair it.
const leastKeep = 192 * time.Hour

// checkRetention requires that rows are kept longer than the stream keeps their messages. Rows that are gone from both can
// neither be compared nor published again.
// Only max_age: 0 sets no bound. Each other stream can add a problem of its own to retention.keep.
func (l *loader) checkRetention(c *Config) {
	const margin = 24 * time.Hour
	keep := c.Retention.Keep
	l.require(keep >= 0, "retention.keep", "is negative", "write 0 to delete no row")
	l.require(c.Retention.Batch >= 1, "retention.batch", "is less than 1", "write at least 1; the default is 500")

	for i, s := range c.Streams {
		path := fmt.Sprintf("streams[%d].max_age", i)
		switch least := s.MaxAge + margin; {
		case keep <= 0:
		case !s.HasMaxAge() && keep < leastKeep:
			l.addProblem("retention.keep", fmt.Sprintf("is less than %s, and %s is not set", formatDuration(leastKeep), path),
				"write at least "+formatDuration(leastKeep)+", or set "+path+" to at least 24h less than retention.keep")
		case s.MaxAge > 0 && keep < least:
			l.addProblem("retention.keep", fmt.Sprintf("is less than %s (%s) plus 24h", path, formatDuration(s.MaxAge)),
				"write at least "+formatDuration(least)+", or lower "+path)
		}
	}
}

func (l *loader) checkMonitor(m Monitor) {
	warn, critical := m.Warn, m.Critical
	l.require(m.Interval >= time.Second, "monitor.interval", "is shorter than 1s", "write at least 1s; the default is 10s")
	l.require(critical.Inactive > 0, "monitor.critical.inactive", "must be more than 0", "write how long the bridge may be down, for example during a restart; the default is 5m")
	l.require(critical.ETA > 0, "monitor.critical.eta", "must be more than 0", "write a time like 5m or 24h")
	l.require(warn.Age > 0, "monitor.warn.age", "must be more than 0", "write a time like 5m or 24h")
	l.require(warn.Used > 0, "monitor.warn.used", "must be more than 0%", "write a percentage such as 50%")
	l.require(warn.Used < critical.Used, "monitor.warn.used", "must be less than monitor.critical.used", "lower it, or raise monitor.critical.used")
	l.require(warn.ETA > critical.ETA, "monitor.warn.eta", "must be more than monitor.critical.eta", "raise it, or lower monitor.critical.eta")
	l.require(warn.Age < critical.Age, "monitor.warn.age", "must be less than monitor.critical.age", "lower it, or raise monitor.critical.age")

	l.require(m.NotifyURL == "" || alert.IsURL(m.NotifyURL), "monitor.notify_url", "is not a URL", "write it like https://host/path")
	l.require(m.PingURL == "" || alert.IsURL(m.PingURL), "monitor.ping_url", "is not a URL", "write it like https://host/path")
}

func (l *loader) checkHTTP(h HTTP) {
	_, port, err := net.SplitHostPort(h.Listen)
	_, portErr := strconv.ParseUint(port, 10, 16)
	l.require(err == nil && portErr == nil, "http.listen", "is not an address with a port", "write it like 127.0.0.1:9464, or :9464 for every interface")
	l.require(h.ReadyGrace >= 0, "http.ready_grace", "is negative", "write 0 to fail readiness at once")
}

func (l *loader) checkNATS(n NATS) {
	l.checkServers(n.URL)
	l.checkAuthentication(n)

	for path, file := range map[string]string{
		"nats.creds_file": n.CredsFile, "nats.nkey_file": n.NKeyFile,
		"nats.tls.ca": n.TLS.CA, "nats.tls.cert": n.TLS.Cert, "nats.tls.key": n.TLS.Key,
	} {
		if file == "" {
			continue
		}
		if err := checkFile(file); err != nil {
			l.problem(path, "cannot be opened: "+reason(err), "name a file that this user can read")
		}
	}

	l.require(n.TLS.Key != "" || n.TLS.Cert == "", "nats.tls.key", "is missing, but nats.tls.cert is given", "write the path of the key file")
	l.require(n.TLS.Cert != "" || n.TLS.Key == "", "nats.tls.cert", "is missing, but nats.tls.key is given", "write the path of the certificate file")
	l.require(matches(`^([^\s.*>]+(\.[^\s.*>]+)*)?$`, n.InboxPrefix), "nats.inbox_prefix", "is not a subject without wildcards", "write it like _INBOX_tidegate")
	l.require(matches(`^[^\s.*>]*$`, n.JetStreamDomain), "nats.jetstream_domain", "must not contain dots, spaces or wildcards", "write only the domain's name")
}

// checkServers checks the comma-separated addresses of nats.url, and stops at the first wrong one. No reason may repeat a part of a password.
func (l *loader) checkServers(servers string) {
	const hint = "write it like nats://localhost:4222, several separated by commas"
	hasLogin := strings.Contains(servers, "@")
	for server := range strings.SplitSeq(servers, ",") {
		server = strings.TrimSpace(server)
		if !strings.Contains(server, "://") {
			server = "nats://" + server
		}

		u, err := url.Parse(server)
		isMisread := err != nil || strings.Contains(u.Path+u.RawQuery+u.Fragment+u.Opaque, "@")
		if hasLogin && isMisread {
			l.problem("nats.url", "is not the address of a server: special characters in a password need percent-encoding", hint+"; or use nats.password")
			return
		}
		if err != nil || u.Hostname() == "" {
			l.problem("nats.url", "is not the address of a server", hint)
			return
		}

		if !slices.Contains([]string{"nats", "tls", "ws", "wss"}, u.Scheme) {
			scheme := shorten(u.Scheme)
			if hasLogin && maskNATS(servers) == mask { // it may be a part of a password
				scheme = mask
			}
			l.problem("nats.url", "has the scheme "+scheme+", which NATS does not know", hint)
			return
		}
	}
}

// checkAuthentication allows at most one way to log in. A context counts as one, because it has its own. So does a login in nats.url.
func (l *loader) checkAuthentication(n NATS) {
	var ways []string
	for _, w := range []struct{ path, value string }{
		{"nats.context", n.Context}, {"nats.creds_file", n.CredsFile}, {"nats.nkey_file", n.NKeyFile}, {"nats.user", n.User}, {"nats.token", n.Token},
	} {
		if w.value != "" {
			ways = append(ways, w.path)
		}
	}
	if strings.Contains(n.URL, "@") && len(ways) > 0 {
		ways = append(ways, "nats.url")
	}
	if len(ways) > 1 {
		l.problem(ways[0], "is given together with "+strings.Join(ways[1:], " and ")+": only one login method is allowed", "keep one of "+strings.Join(ways, ", "))
	}

	l.require(n.Context == "" || !l.isGiven("nats.url"), "nats.url", "is given together with nats.context, which names its own servers", "keep one of the two")
	l.require(n.Password == "" || n.User != "", "nats.password", "is given without nats.user", "write the user's name")
	hasPassword := n.Password != "" || l.failed["nats.password"]
	l.require(n.User == "" || hasPassword, "nats.user", "is given without nats.password",
		"write the password, or use nats.token if the server expects a token")
}
