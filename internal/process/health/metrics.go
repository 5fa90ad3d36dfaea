package health

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Collector returns the metrics of problems and restrictions. A series exists only while its problem is recorded.
func (h *Health) Collector() prometheus.Collector {
	name := []string{"name"}
	return &collector{
		health: h,
		problem: prometheus.NewDesc("tidegate_problem",
			"1 for each problem that stops this instance from publishing or confirming; `/readyz` gives the reason under `problems`.", name, nil),
		cause: prometheus.NewDesc("tidegate_problem_cause",
			"1 for the cause of a problem, if it has a name, such as `stream_full` or `postgres_permission`.", []string{"name", "cause"}, nil),
		restriction: prometheus.NewDesc("tidegate_restriction",
			"1 for each restriction: the instance publishes, but needs attention; `/readyz` gives the reason under `degraded`.", name, nil),
	}
}

type collector struct {
	health                      *Health
	problem, cause, restriction *prometheus.Desc
}

// Describe sends the descriptions of the metrics.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	out <- c.problem
	out <- c.cause
	out <- c.restriction
}

// Collect sends one series for each label.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	send := func(d *prometheus.Desc, problems []Problem) {
		sent := map[string]bool{}
		for _, p := range problems {
			if name := label(p.What); !sent[name] {
				sent[name] = true
				out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, 1, name)
			}
		}
	}
	r := c.health.Readiness()
	send(c.problem, r.Problems)
	send(c.restriction, r.Degraded)

	for _, p := range r.Problems {
		if p.Cause != "" {
			out <- prometheus.MustNewConstMetric(c.cause, prometheus.GaugeValue, 1, p.What, p.Cause)
		}
	}
}

// label returns the first word of a problem's name. The rest names a table or a copy, and would make the label's values unbounded.
func label(what string) string {
	if what == ProblemTableCheck { // its first word would be mistaken for the restriction "tables"
		return "table_check"
	}
	first, _, _ := strings.Cut(what, " ")
	return first
}
