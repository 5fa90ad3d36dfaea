package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
)

// chat stands in for the webhook to which the monitor posts its alerts.
type chat struct {
	url    string
	alerts chan string
}

// startChat listens on loopback until ctx ends.
func startChat(ctx context.Context) (*chat, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for alerts: %w", err)
	}
	c := &chat{url: "http://" + listener.Addr().String(), alerts: make(chan string, 1)}
	server := &http.Server{Handler: c, ReadHeaderTimeout: stepTimeout}
	go func() { _ = server.Serve(listener) }() // until it is closed
	context.AfterFunc(ctx, func() { _ = server.Close() })
	return c, nil
}

func (c *chat) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var message struct{ Text string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	select {
	case c.alerts <- message.Text:
	default: // the story shows only the first
	}
}
