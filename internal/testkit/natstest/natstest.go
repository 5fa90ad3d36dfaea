// Package natstest runs a nats-server with JetStream inside a test.
package natstest

import (
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Server is a nats-server with JetStream that can be stopped and started again with the same port and store. It runs in this
// process, or in one of its own if NATS_SERVER_BIN names a program.
type Server struct {
	*server.Server
	t       testing.TB
	Options *server.Options // used by Restart
	process *testkit.NATSServer
}

// Start starts a server. change may adapt its options; it may be nil.
func Start(t testing.TB, change func(*server.Options)) *Server {
	t.Helper()
	if os.Getenv(testkit.NATSBinEnv) != "" {
		if change != nil {
			t.Fatalf("%s is set, and this test configures a server in its own process", testkit.NATSBinEnv)
		}
		return &Server{t: t, process: testkit.NATS(t)}
	}
	s := &Server{t: t, Options: &server.Options{
		ServerName: "test", Host: "127.0.0.1", Port: -1, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
	}}
	if change != nil {
		change(s.Options)
	}
	if err := testkit.KeepStreamsDir(s.Options.StoreDir); err != nil {
		t.Fatal(err)
	}
	s.Restart()
	if addr, ok := s.Addr().(*net.TCPAddr); ok {
		s.Options.Port = addr.Port
	}
	t.Cleanup(s.Stop)
	return s
}

// Restart starts the server, after Stop with the same port and store.
func (s *Server) Restart() {
	s.t.Helper()
	if s.process != nil {
		s.process.Start(s.t)
		return
	}
	opts := s.Options.Clone()
	srv, err := server.NewServer(opts)
	if err != nil {
		s.t.Fatalf("create server: %v", err)
	}
	s.Server = srv
	srv.Start()
	if !srv.ReadyForConnections(testkit.Patience(time.Minute)) {
		s.t.Fatal("the server is not ready for connections")
	}
}

// Stop stops the server.
func (s *Server) Stop() {
	if s.process != nil {
		s.process.Stop(s.t)
		return
	}
	s.Shutdown()
	s.WaitForShutdown()
}

// URL returns the address for clients.
func (s *Server) URL() string {
	if s.process != nil {
		return s.process.URL()
	}
	return fmt.Sprintf("nats://127.0.0.1:%d", s.Options.Port)
}
