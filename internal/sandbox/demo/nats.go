package demo

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// natsTimeout is how long the embedded server may take to start.
const natsTimeout = 10 * time.Second

// startNATS runs a NATS server with JetStream in this process, on loopback. After stopNATS, it has the same port and data.
func (e *environment) startNATS() error {
	s, err := server.NewServer(&server.Options{
		ServerName: "tidegate-demo",
		Host:       "127.0.0.1",
		Port:       e.natsPort,
		JetStream:  true,
		StoreDir:   filepath.Join(e.dir, "jetstream"),
		NoLog:      true,
		NoSigs:     true, // the demo handles Ctrl-C: it counts the messages before the server stops
	})
	if err != nil {
		return fmt.Errorf("create NATS server: %w", err)
	}
	go s.Start()
	if !s.ReadyForConnections(natsTimeout) {
		s.Shutdown()
		return errors.New("start NATS server: not ready within " + natsTimeout.String())
	}
	e.nats = s
	return nil
}

// stopNATS stops the server, if it runs.
func (e *environment) stopNATS() {
	if e.nats != nil {
		e.nats.Shutdown()
		e.nats.WaitForShutdown()
		e.nats = nil
	}
}
