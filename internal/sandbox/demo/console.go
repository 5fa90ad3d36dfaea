package demo

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Console serves a page about the bridge.
type Console interface {
	URL() string
	Serve(ctx context.Context) error // until ctx ends
}

// startConsole serves the console until stop is called. If there is none, the address is empty, and the demo goes on.
func (o Options) startConsole(ctx context.Context, cfg *config.Config) (address string, stop func()) {
	if o.Console == nil || o.JSON {
		return "", func() {}
	}
	console, err := o.Console(cfg)
	if err != nil {
		o.say("no console: %v", err)
		return "", func() {}
	}
	return console.URL(), retry.InBackground(context.WithoutCancel(ctx), func(ctx context.Context) {
		if err := console.Serve(ctx); err != nil {
			o.say("the console has stopped: %v", err)
		}
	})
}
