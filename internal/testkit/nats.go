package testkit

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

// NATSServer is a nats-server with JetStream in its own process. It keeps its port and its store across restarts. Its
// methods must be called from the test's goroutine.
type NATSServer struct {
	options natsOptions
	temp    *reaper.Leash
	program string
	port    int
	process *Process
}

// NATSBinEnv is the environment variable that selects the nats-server to run, instead of the version in go.mod.
const NATSBinEnv = "NATS_SERVER_BIN"

var natsBinary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(NATSBinEnv); path != "" {
		return path, nil
	}
	return newestNATS()
})

var newestNATS = sync.OnceValues(func() (string, error) { return build("natsd", "/internal/testkit/natsd") })

// NATS starts a server for one test.
func NATS(t testing.TB, options ...NATSOption) *NATSServer {
	t.Helper()
	program, err := natsBinary()
	if err != nil {
		t.Fatal(err)
	}
	temp, err := holdTemp("tidegate-nats-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := temp.Release(); err != nil {
			t.Error(err)
		}
	})
	n := &NATSServer{temp: temp, program: program}
	for _, option := range options {
		option(&n.options)
	}
	if err := KeepStreamsDir(n.StoreDir()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if n.process != nil {
			n.process.kill()
		}
	})
	showOnFailure(t, "nats-server", n.Log)
	if err := n.firstStart(); err != nil {
		t.Fatal(err)
	}
	return n
}

// KeepStreamsDir prevents a server's directory of streams from ever being empty. After the last stream is deleted, the
// server removes that directory a moment later, even if another stream is being created in it. That stream then fails
// with "error creating store for stream". Call KeepStreamsDir before the server's first start.
func KeepStreamsDir(storeDir string) error {
	return os.MkdirAll(filepath.Join(storeDir, "jetstream", "$G", "streams", "placeholder"), 0o700)
}

// firstStart starts the server on a free port. It tries another if a process takes the port in between.
func (n *NATSServer) firstStart() error {
	for attempt := 1; ; attempt++ {
		port, err := pgcluster.FreePort()
		if err != nil {
			return err
		}
		n.port = port
		err = n.start()
		if err == nil || attempt == 5 || !strings.Contains(n.Log(), "address already in use") {
			return err
		}
	}
}

// start runs the server and waits until it greets a connection. By then JetStream has recovered its streams.
func (n *NATSServer) start() error {
	if err := n.writeConf(); err != nil {
		return err
	}
	process, err := startProcess(n.temp, "nats-server", exec.Command(n.program, "-c", n.confPath()))
	if err != nil {
		return err
	}
	n.process = process
	deadline := time.NewTimer(Patience(startTimeout))
	defer deadline.Stop()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !n.greets() {
		select {
		case <-tick.C:
		case <-process.Done():
			return fmt.Errorf("start nats-server: %s", tail(n.Log(), 5))
		case <-deadline.C:
			return fmt.Errorf("start nats-server: not ready within %v", startTimeout)
		}
	}
	return nil
}

func (n *NATSServer) confPath() string { return filepath.Join(n.temp.Dir(), "nats.conf") }

func (n *NATSServer) writeConf() error {
	return os.WriteFile(n.confPath(), []byte(n.options.conf(n.port, n.temp.Dir())), 0o600)
}

// greets reports whether the server sends INFO to a new connection.
func (n *NATSServer) greets() bool {
	conn, err := net.DialTimeout("tcp", n.Address(), time.Second)
	if err != nil {
		return false
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Second)); err != nil {
		return false
	}
	greeting := make([]byte, 5)
	_, err = io.ReadFull(conn, greeting)
	return err == nil && bytes.Equal(greeting, []byte("INFO "))
}

// Address returns host and port, which stay the same across restarts.
func (n *NATSServer) Address() string { return "127.0.0.1:" + strconv.Itoa(n.port) }

// StoreDir returns the folder of JetStream's files. A test may change them while the server is stopped.
func (n *NATSServer) StoreDir() string { return filepath.Join(n.temp.Dir(), "store") }

// PID returns the process id of the latest start.
func (n *NATSServer) PID() int { return n.process.PID() }

// Log returns what the server has logged since its first start.
func (n *NATSServer) Log() string {
	text, err := os.ReadFile(filepath.Join(n.temp.Dir(), "nats-server.log"))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Start starts a server that was stopped or killed.
func (n *NATSServer) Start(t testing.TB) {
	t.Helper()
	if n.process.Running() {
		t.Fatal("start nats-server: already running")
	}
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
}

// Stop shuts the server down cleanly.
func (n *NATSServer) Stop(t testing.TB) {
	t.Helper()
	n.process.Signal(t, syscall.SIGTERM)
	n.process.Wait(t, stopTimeout)
}

// Kill9 kills the server with SIGKILL.
func (n *NATSServer) Kill9(t testing.TB) {
	t.Helper()
	n.process.Kill(t)
}

// Signal sends a signal. SIGSTOP freezes the server, and SIGCONT lets it continue.
func (n *NATSServer) Signal(t testing.TB, signal syscall.Signal) {
	t.Helper()
	n.process.Signal(t, signal)
}

// Restart shuts the server down cleanly and starts it again.
func (n *NATSServer) Restart(t testing.TB) {
	t.Helper()
	n.Stop(t)
	n.Start(t)
}

// Upgrade restarts the server as the version in go.mod, whatever NATSBinEnv selects.
func (n *NATSServer) Upgrade(t testing.TB) { t.Helper(); n.restartAs(t, newestNATS) }

// RollBack undoes Upgrade.
func (n *NATSServer) RollBack(t testing.TB) { t.Helper(); n.restartAs(t, natsBinary) }

func (n *NATSServer) restartAs(t testing.TB, find func() (string, error)) {
	t.Helper()
	var err error
	if n.program, err = find(); err != nil {
		t.Fatal(err)
	}
	n.Restart(t)
}

// Backup returns a copy of the server's store. It restarts the server.
func (n *NATSServer) Backup(t testing.TB) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "store")
	n.Stop(t)
	if err := os.CopyFS(dir, os.DirFS(n.StoreDir())); err != nil {
		t.Fatal(err)
	}
	n.Start(t)
	return dir
}

// Restore replaces the server's store with a backup. It restarts the server.
func (n *NATSServer) Restore(t testing.TB, dir string) {
	t.Helper()
	n.Stop(t)
	if err := os.RemoveAll(n.StoreDir()); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(n.StoreDir(), os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	n.Start(t)
}

// Reconfigure restarts the server with changed options and the same store.
func (n *NATSServer) Reconfigure(t testing.TB, options ...NATSOption) {
	t.Helper()
	n.Stop(t)
	for _, option := range options {
		option(&n.options)
	}
	n.Start(t)
}

// Permit changes the permissions of the bridge's user. A running server reloads them.
func (n *NATSServer) Permit(t testing.TB, permissions string) {
	t.Helper()
	if !n.options.hasBridgeUser() || n.options.bridgePermissions == permissions {
		return
	}
	n.Reload(t, func(o *natsOptions) { o.bridgePermissions = permissions })
}

// Reload changes the server's configuration without a restart.
func (n *NATSServer) Reload(t testing.TB, options ...NATSOption) {
	t.Helper()
	for _, option := range options {
		option(&n.options)
	}
	if err := n.writeConf(); err != nil {
		t.Fatal(err)
	}
	if !n.process.Running() { // it takes effect at the next start
		return
	}
	const reloaded = "Reloaded server configuration"
	before := strings.Count(n.Log(), reloaded)
	n.process.Signal(t, syscall.SIGHUP)
	Eventually(t, startTimeout, func() bool { return strings.Count(n.Log(), reloaded) > before }, "nats-server has reloaded its configuration")
}

// Connect returns a connection that always reconnects, until the test ends.
func (n *NATSServer) Connect(t testing.TB, options ...nats.Option) *nats.Conn {
	t.Helper()
	defaults := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(20 * time.Millisecond), nats.Timeout(Patience(answerTimeout))}
	defaults = append(defaults, n.options.clientOptions()...)
	conn, err := nats.Connect(n.URL(), append(defaults, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

// JetStream does the same as Connect, and returns a JetStream context.
func (n *NATSServer) JetStream(t testing.TB, options ...nats.Option) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(n.Connect(t, options...), jetstream.WithDefaultTimeout(Patience(answerTimeout)))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// Stream creates a stream and returns it.
func (n *NATSServer) Stream(t testing.TB, config jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience(startTimeout))
	defer cancel()
	stream, err := n.JetStream(t).CreateStream(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}
