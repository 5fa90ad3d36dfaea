package inflight

import (
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/router"
)

// AcceptsHeaders reports whether the bridge can make a message of a row that has these headers.
func AcceptsHeaders(text string) bool {
	route, err := router.New(router.Config{Source: "sample", Table: &event.Table{Kind: event.KindEvent}, Subject: "sample"})
	return err == nil && route.Fill(new(event.Message), &event.Event{Headers: []byte(text)}, nil) == nil
}
