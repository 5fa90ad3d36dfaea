package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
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

func checkLogin(_ context.Context, f *Facts) []Finding {
	conn := f.nats.NATS()
	l := login{asked: conn.AuthRequired(), secret: conn.Opts.Password != "" || conn.Opts.Token != "", server: conn.ConnectedAddr()}
	if u, err := url.Parse(conn.ConnectedUrl()); err == nil {
		l.secret = l.secret || u.User != nil
	}
	_, err := conn.TLSConnectionState()
	l.encrypted = err == nil
	all := one(l.finding())

	g := f.grants
	unrestricted := g != nil && g.Publish.Everything && len(g.Publish.Deny) == 0
	if l.asked && unrestricted {
		// Default permissions would apply to this user too, so there are none.
		all = append(all, found(Warn, fmt.Sprintf("%s may publish to every subject, and so may each user of account %s that has no permissions of its own", userName(g), g.Account),
			step(Command, "tidegate init --nats")))
	}
	return all
}

// login describes how the bridge has logged in.
type login struct {
	asked     bool   // the server requires a login
	secret    bool   // a password or token was sent
	encrypted bool   // the connection uses TLS
	server    string // address and port
}

func (l login) finding() Finding {
	host, _, _ := net.SplitHostPort(l.server)
	switch {
	case !l.asked:
		return found(Warn, "clients need no login", step(Command, "tidegate init --nats"))
	case l.secret && !l.encrypted && !net.ParseIP(host).IsLoopback():
		return found(Warn, "the password is sent unencrypted to "+l.server, step(Do, "turn on TLS in nats-server, and use a tls:// URL in nats.url"))
	}
	return ok("clients need a login")
}

// checkJetStream detects a server without JetStream by the errors of the earlier requests for streams. The first conclusive one decides. It makes
// no request, so withJetStream can call it for every check. With a connection, f.streams is not empty.
func checkJetStream(_ context.Context, f *Facts) []Finding {
	for _, s := range f.streams {
		switch {
		case s.err == nil:
			return one(ok("enabled"))
		case errors.Is(s.err, jetstream.ErrJetStreamNotEnabledForAccount):
			return one(found(Fail, "it is not enabled for the user's account", step(NATSConf, "jetstream: enabled")))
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

// checkPermissions compares the permissions that the server reports for the user with those that the bridge needs. If
// the server does not report them, it uses the permission errors of the earlier requests.
func checkPermissions(ctx context.Context, f *Facts) []Finding {
	if f.asOperator {
		return one(couldNotCheck("the bridge's permissions, because this is not the bridge's user", nil, asBridge()))
	}

	need, err := grants.NATSAt(f.config, source.API(f.nats))
	if err != nil {
		return one(couldNotCheck("which permissions the bridge needs", err))
	}
	if f.grants != nil {
		return one(f.compareGrants(need))
	}

	for _, refused := range f.refusals.all() {
		if strings.Contains(refused.Error(), publish.InfoSubject) {
			continue
		}
		return one(found(Fail, oneLine(refused), permissions(need)))
	}
	if why := f.refusalOfBridge(ctx); why != "" {
		return one(found(Fail, "the bridge reports: "+why, permissions(need)))
	}
	return one(couldNotCheck("whether the user may publish: nats-server before 2.10 does not report permissions, "+
		"and later versions only to users that may request them", nil,
		step(Do, "also allow the user to publish to %s", publish.InfoSubject)))
}

// asBridge is the fix for a check that only the bridge's user may make.
func asBridge() Step { return step(Do, "%s, and run tidegate doctor", natsuser.NeedsBridge) }

func permissions(need *grants.Permissions) Step {
	first, rest, _ := strings.Cut(need.Block(""), "\n")
	return step(NATSConf, "%s\n  # Only for the bridge's user, because these let a user publish events.\n%s", first, rest)
}

func (f *Facts) compareGrants(need *grants.Permissions) Finding {
	var missing []string
	for _, s := range need.Publish {
		if !s.IsOptional() && !f.grants.Publish.Allows(s.Name) {
			missing = append(missing, fmt.Sprintf("publish %s (%s)", s.Name, s.For))
		}
	}
	for _, s := range need.Subscribe {
		if !f.grants.Subscribe.Allows(s.Name) {
			missing = append(missing, fmt.Sprintf("subscribe %s (%s)", s.Name, s.For))
		}
	}

	if len(missing) > 0 {
		return found(Fail, fmt.Sprintf("%s may not %s", userName(f.grants), strings.Join(missing, "; ")), permissions(need))
	}
	return ok("%s of account %s has all required permissions", userName(f.grants), f.grants.Account)
}

// userName returns the user that the bridge has logged in as. It has no name without a login, or with a token.
func userName(g *publish.Grants) string {
	if g.User == "" {
		return "the default user"
	}
	return "user " + g.User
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
