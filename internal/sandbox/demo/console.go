package demo

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Console serves a page about the bridge.
type Console interface {
	URL() string
	Serve(ctx context.Context) error // until ctx ends
}

// startConsole prints the address of the console and serves it. The demo goes on without one. The returned function stops it.
func (o Options) startConsole(ctx context.Context, cfg *config.Config) (stop func()) {
	if o.Console == nil || o.JSON {
		return func() {}
	}
	console, err := o.Console(cfg)
	if err != nil {
		o.say("no console: %v", err)
		return func() {}
	}
	o.say("open this page to see the events in a list and on a map, until the demo ends:\n\n    %s\n", console.URL())
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := console.Serve(ctx); err != nil {
			o.say("the console has stopped: %v", err)
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}
