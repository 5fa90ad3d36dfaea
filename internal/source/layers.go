package source

import "github.com/tidegate-cdc/tidegate/internal/config"

// Layers returns the configured outboxes, each with its table of features or "".
func Layers(cfg *config.Config) map[string]string {
	layers := map[string]string{}
	for i := range cfg.Outboxes {
		layers[cfg.Outboxes[i].Table] = cfg.Outboxes[i].Feature.Table
	}
	return layers
}
