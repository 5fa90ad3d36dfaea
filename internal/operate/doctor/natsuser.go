package doctor

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/bridge/permissions"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
	"github.com/tidegate-cdc/tidegate/publish"
)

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
		all = append(all, found(Warn, fmt.Sprintf("%s may publish to every subject, and so may each user of account %s that has no permissions of its own", userName(f.jwt, f.grants), g.Account),
			addUsers(f.jwt)...))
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

// checkPermissions compares the permissions that the server reports for the user with those that the bridge needs. If
// the server does not report them, it uses the permission errors of the earlier requests.
func checkPermissions(ctx context.Context, f *Facts) []Finding {
	if f.asOperator {
		return one(couldNotCheck("the bridge's permissions, because this is not the bridge's user", nil, asBridge()))
	}

	need, err := grants.NATSAt(f.config, source.PermittedAPI(f.nats))
	if err != nil {
		return one(couldNotCheck("which permissions the bridge needs", err))
	}
	if f.grants != nil {
		var mapped []string
		var doubt string
		if f.source != nil {
			mapped, doubt = permissions.Mapped(ctx, f.nats, f.source, f.grants.Publish)
		}
		need.Publish = slices.DeleteFunc(need.Publish, func(s grants.Subject) bool { return wildcard.AnyCovers(mapped, s.Name) })
		compared := compareGrants(f.config, f.jwt, f.grants, need)
		if compared.Level == OK && doubt != "" {
			return one(found(Warn, doubt, step(Do, "%s", natsuser.AllowOrTry)))
		}
		return one(compared)
	}

	for _, refused := range f.refusals.all() {
		if strings.Contains(refused.Error(), publish.InfoSubject) {
			continue
		}
		return one(found(Fail, oneLine(refused), permit(f.config, f.jwt, need)...))
	}
	if why := refusalOfBridge(ctx, f.config); why != "" {
		return one(found(Fail, "the bridge reports: "+why, permit(f.config, f.jwt, need)...))
	}
	return one(couldNotCheck("whether the user may publish: nats-server before 2.10 does not report permissions, "+
		"and later versions only to users that may request them", nil,
		step(Do, "also allow the user to publish to %s", publish.InfoSubject)))
}

// asBridge is the fix for a check that only the bridge's user may make.
func asBridge() Step { return step(Do, "%s, and run tidegate doctor", natsuser.NeedsBridge) }

func compareGrants(cfg *config.Config, jwt *natsuser.JWT, granted *publish.Grants, need *grants.Permissions) Finding {
	var missing []string
	for _, s := range need.Publish {
		if !s.IsOptional() && !granted.Publish.Allows(s.Name) {
			missing = append(missing, fmt.Sprintf("publish %s (%s)", s.Name, s.For))
		}
	}
	for _, s := range need.Subscribe {
		if !granted.Subscribe.Allows(s.Name) {
			missing = append(missing, fmt.Sprintf("subscribe %s (%s)", s.Name, s.For))
		}
	}

	if len(missing) > 0 {
		return found(Fail, fmt.Sprintf("%s may not %s", userName(jwt, granted), strings.Join(missing, "; ")), permit(cfg, jwt, need)...)
	}
	return ok("%s of account %s has all required permissions", userName(jwt, granted), granted.Account)
}

// userName returns the user that the bridge has logged in as. It has no name without a login, or with a token.
func userName(jwt *natsuser.JWT, grants *publish.Grants) string {
	switch {
	case jwt != nil: // the server reports its public key
		return "user " + jwt.Name
	case grants.User == "":
		return "the default user"
	}
	return "user " + grants.User
}
