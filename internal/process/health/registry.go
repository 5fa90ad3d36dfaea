package health

import (
	"runtime"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
)

// NewRegistry returns a registry for tidegate's own metrics, with the build information. Routes adds those of the process, which an
// application that embeds the bridge has already.
func NewRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(buildInfo())
	return r
}

const module = "github.com/tidegate-cdc/tidegate"

// build returns the version and the commit of tidegate. In an application that imports it, those of the main module are the application's.
func build(info *debug.BuildInfo) (version, commit string) {
	version, commit = "(devel)", "unknown"
	if info == nil {
		return version, commit
	}
	for _, m := range info.Deps {
		if m.Path == module {
			return m.Version, commit
		}
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			commit = s.Value
		}
	}
	return info.Main.Version, commit
}

func buildInfo() prometheus.Collector {
	info, _ := debug.ReadBuildInfo()
	version, commit := build(info)
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "tidegate_build_info", Help: "Always 1; the labels describe the build.",
		ConstLabels: prometheus.Labels{"version": version, "commit": commit, "go": runtime.Version()},
	})
	g.Set(1)
	return g
}
