package doctor

import (
	"context"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
)

// selfHosted is the provider of a self-hosted PostgreSQL.
const selfHosted = "self"

// Providers returns the valid values of Options.Provider.
func Providers() []string { return grants.Providers() }

// checkProvider names the provider. One that is listed without slots fails, unless the source polls or this server is seen to replicate.
func checkProvider(_ context.Context, f *Facts) []Finding {
	title, slots := grants.Title(f.provider)
	replicates := f.walsender != nil && f.server.WALLevel == "logical"
	if !slots && !replicates && !f.polls() {
		return one(found(Fail, title+" allows no logical replication slots", step(Config, "source.kind: poll"), step(Do, "see docs/polling.md")))
	}

	how := "set by --provider"
	if f.options.Provider == "" {
		how = "detected; --provider overrides it"
	}
	seen := title + " (" + how + ")"
	if mind := grants.Mind(f.provider); f.provider != selfHosted && len(mind) > 0 && !f.polls() {
		seen += ": " + strings.Join(mind, " ")
	}
	return one(ok("%s", seen))
}

// setting returns the steps that change a server setting. restart is set if it takes effect only after a restart of PostgreSQL.
func (f *Facts) setting(name, value string, restart bool) []Step {
	if f.database.patroni && f.provider == selfHosted {
		return patroniSetting(name, value, restart)
	}
	if f.provider != selfHosted {
		fix := step(Do, "set the parameter %s = %s in the managed service's settings", name, value)
		if restart {
			return []Step{fix, step(Restart, "restart PostgreSQL")}
		}
		return []Step{fix}
	}
	fix := []Step{step(SQL, "ALTER SYSTEM SET %s = %s", name, pgquote.Literal(value))}
	if restart {
		fix = append(fix, step(Restart, "restart PostgreSQL"))
	} else {
		fix = append(fix, reload())
	}
	if !f.database.super {
		fix = append(fix, step(Do, "without a superuser, use the settings of your managed service"))
	}
	return fix
}

// orPoll adds the way that remains if the user cannot get what a slot needs. Only a new source without tables can simply poll.
func (f *Facts) orPoll(fix ...Step) []Step {
	advice := "if you cannot do that, only your provider can"
	hasSlot := f.server != nil && f.server.Slot != nil
	if !hasSlot && len(f.config.Tables) == 0 {
		advice += ". " + privilege.WithoutSlot
	}
	return append(fix, step(Do, "%s", advice))
}

func reload() Step { return step(SQL, "SELECT pg_reload_conf()") }
