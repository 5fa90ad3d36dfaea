package deploy_test

import (
	"cmp"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/monitor"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

// view says which bridge is at the monitor's http.listen before an incident. With polling, the standby is a second active bridge.
type view string

const (
	ofActive  view = "active"
	ofStandby view = "standby"
	ofEither  view = "either" // in turn, as behind a Service of Kubernetes
	ofNone    view = "none"
)

var (
	views     = []view{ofActive, ofStandby, ofEither, ofNone}
	bridgesOf = map[view][]string{ofActive: bridges[:1], ofStandby: bridges[1:], ofEither: bridges}
)

// stretch is a phase that lasts for some time.
type stretch struct {
	checkPhase
	lasts time.Duration
}

// replay lets the monitor's judge and alerter meet recorded checks, with the default configuration and on a fake clock.
type replay struct {
	kind      string
	stretches []stretch
	// alter, if not nil, changes each check. passed is the time since the start.
	alter func(c *monitor.Check, passed time.Duration)
}

const (
	incidentBegins = quietSteps * time.Minute
	lastPhaseLasts = incidentMinutes*time.Minute - incidentBegins
)

// last returns the last phase of an incident.
func (all recordedChecks) last(kind, name string) checkPhase {
	phases := all[kind+"/"+name]
	return phases[len(phases)-1]
}

// replay gives the phases of an incident the times that they have in a scene.
func (all recordedChecks) replay(kind string, in incident) replay {
	r := replay{kind: kind, stretches: []stretch{{all.last(kind, quiet.name), incidentBegins}}}
	for _, p := range all[kind+"/"+in.name] {
		r.stretches = append(r.stretches, stretch{p, time.Minute})
	}
	r.stretches[len(r.stretches)-1].lasts = lastPhaseLasts
	return r
}

// heard is what has reached the chat and the uptime checker during a replay.
type heard struct {
	posts  []chat.Post
	pings  []time.Duration
	length time.Duration
	// looks is the result of looksAt for the last check.
	looks string
}

func (r replay) run(t *testing.T, v view) (h heard) {
	t.Helper()
	text := "source: {name: app, kind: " + r.kind + "}\npostgres: {url: 'postgres://localhost/app'}\nnats: {url: 'nats://localhost'}"
	cfg, _, err := config.Load(config.Options{Text: text, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		p := &player{replay: r, t: t, config: cfg, bridges: bridgesOf[v], chat: chat.New(t), began: time.Now()}
		p.limits = bridgestatus.MonitorOptions(cfg, slog.New(slog.DiscardHandler)).Limits
		p.started = map[string]time.Time{}
		for _, s := range r.stretches {
			p.play(s)
		}
		h = heard{slices.Concat(p.chat.Posts(), p.lastPosts), p.chat.Pings(), time.Since(p.began), looksAt(monitor.NewJudge(cfg, p.limits), p.last)}
	})
	return h
}

// player is one run of a replay.
type player struct {
	replay
	t       *testing.T
	config  *config.Config
	limits  slotmonitor.Limits
	bridges []string
	asked   int
	last    monitor.Check

	chat      *chat.Chat
	lastPosts []chat.Post

	began time.Time
	// started has the bridges that have started since then.
	started map[string]time.Time
	// judge is nil while the monitor does not run.
	judge   *monitor.Judge
	alerter *alert.Alerter
}

func (p *player) play(s stretch) {
	if s.Answers["monitor"] == nil {
		for _, text := range s.LastPosts {
			p.lastPosts = append(p.lastPosts, chat.Post{Text: text, After: time.Since(p.began)})
		}
		p.judge = nil
		<-time.After(s.lasts)
		return
	}

	if p.judge == nil {
		p.judge, p.alerter = monitor.NewJudge(p.config, p.limits), alert.New(p.chat.Options())
		go p.alerter.Run(p.t.Context())
	}
	for began := time.Now(); time.Since(began) < s.lasts; <-time.After(p.config.Monitor.Interval) {
		bridge := p.next(s)
		c := s.check(p.t, bridge, began)
		p.derive(&c, bridge)
		p.last = c
		if findings, judged := p.judge.Findings(c); judged {
			p.alerter.Observe(findings)
		}
	}
	for _, bridge := range bridges {
		if s.Answers[bridge] == nil {
			p.started[bridge] = time.Now()
		}
	}
}

// next returns the bridge that answers the next check, or "".
func (p *player) next(s stretch) string {
	running := slices.DeleteFunc(slices.Clone(p.bridges), func(name string) bool { return s.Answers[name] == nil })
	if len(running) == 0 {
		return ""
	}
	p.asked++
	return running[p.asked%len(running)]
}

// derive sets what follows from the history: the bridge's uptime, and the level of a slot whose ages have grown.
func (p *player) derive(c *monitor.Check, bridge string) {
	if c.Answer != nil && c.Answer.Uptime > 0 {
		started := cmp.Or(p.started[bridge], p.began.Add(-time.Hour))
		c.Answer.Uptime = slotmonitor.Number(1 + time.Since(started).Seconds())
	}
	if p.alter != nil {
		p.alter(c, time.Since(p.began))
	}

	for i := range c.Slots {
		r := &c.Slots[i]
		r.Own = r.Slot == p.config.Slot.Name
		if r.Exists {
			r.Level, r.Reasons = p.limits.Judge(r, false)
		}
	}
}
