package delivery

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// monitoring answers /metrics, /livez, /readyz, /status and /alertz. Readiness does not depend on the application: as a sidecar, this process
// would otherwise take its whole pod out of service.
type monitoring struct {
	listen   string
	registry *prometheus.Registry
	health   *health.Health
	alerter  *alert.Alerter
	// delivery is nil until both servers have answered.
	delivery atomic.Pointer[deliver.Delivery]
	// followed has its metrics.
	followed *prometheus.Registry
}

func newMonitoring(cfg *config.Config, alerter *alert.Alerter) *monitoring {
	return &monitoring{listen: cfg.HTTP.Listen, registry: health.NewRegistry(), health: health.NewHealth(cfg.HTTP.ReadyGrace), alerter: alerter}
}

// serve listens, if there is an address, until stop is called.
func (m *monitoring) serve(ctx context.Context, log *slog.Logger) (stop func(), err error) {
	if m.listen == "" {
		return func() {}, nil
	}
	server, err := health.Listen(m.listen, m.alerter.Routes(health.Routes(m.registry, m.health, m.status)))
	if err != nil {
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "choose another address with --listen"}
	}
	log.Info("listening", "address", server.Addr())

	// It goes on while the last requests are completed.
	return retry.InBackground(context.WithoutCancel(ctx), func(ctx context.Context) {
		if err := server.Serve(ctx); err != nil {
			log.Error("metrics are no longer served", "error", err)
		}
	}), nil
}

// follow shows the state of a delivery until stop is called. Its metrics stay until the next call.
func (m *monitoring) follow(ctx context.Context, d *deliver.Delivery) (stop func()) {
	p := d.Consumer.Progress()
	name := strings.ToValidUTF8(p.Name, "\uFFFD")
	if m.followed != nil {
		m.registry.Unregister(m.followed)
	}
	m.followed = prometheus.NewRegistry()
	m.followed.MustRegister(inboxprom.NewCollector(d.Consumer), deliver.WaitCollector(name, p.Stream, d.Waiting))
	d.RequestMetrics().Register(m.followed, name, p.Stream, d.Window)
	m.registry.MustRegister(m.followed)
	m.delivery.Store(d)

	return retry.InBackground(ctx, func(ctx context.Context) {
		for retry.Sleep(ctx, 100*time.Millisecond) == nil {
			stats := d.Consumer.Stats()
			role := health.RoleStandby
			if stats.Active {
				role = health.RoleActive
			}
			m.health.SetRole(role, "")

			// Too many parked events are a problem of the inbox, but their cause is the application.
			if stats.Problem == "" || d.Full() {
				m.health.Prove()
			} else {
				m.health.Report(health.ProblemSession, stats.Problem)
			}
		}
	})
}

// status returns the answer of /status.
func (m *monitoring) status() any {
	var answer struct {
		Consumer string        `json:"consumer,omitempty"`
		Stream   string        `json:"stream,omitempty"`
		Active   bool          `json:"active"`
		Problem  string        `json:"problem,omitempty"`
		Waits    receiver.Wait `json:"waits_for_application,omitzero"`
	}
	if d := m.delivery.Load(); d != nil {
		p, stats := d.Consumer.Progress(), d.Consumer.Stats()
		answer.Consumer, answer.Stream = p.Name, p.Stream
		answer.Active, answer.Problem, answer.Waits = stats.Active, stats.Problem, d.Waiting()
	}
	return answer
}
