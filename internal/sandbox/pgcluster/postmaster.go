package pgcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	pollInterval  = 10 * time.Millisecond
	removeTimeout = 30 * time.Second
	startAttempts = 5
)

// Mode is how a cluster is stopped.
type Mode syscall.Signal

// The ways to stop a cluster.
const (
	// Fast ends the sessions, writes a checkpoint and waits for the walsenders. It is pg_ctl's default.
	Fast = Mode(syscall.SIGINT)
	// Immediate crashes the cluster. The next start recovers from the WAL.
	Immediate = Mode(syscall.SIGQUIT)
)

// postmaster is one run of the server.
type postmaster struct {
	cmd  *exec.Cmd
	gone chan struct{} // closed when the process has ended
	err  error         // how the process ended; valid once gone is closed
}

// Start starts the cluster and returns once it accepts connections. If the cluster already runs, it does nothing. If
// ctx ends first, the cluster is stopped.
func (c *Cluster) Start(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running() != nil {
		return nil
	}
	for attempt := 1; ; attempt++ {
		err := c.launch(ctx)
		if err == nil {
			break
		}
		taken := errors.Is(err, errPortTaken)
		if !taken || attempt == startAttempts || c.wasStarted {
			return fmt.Errorf("start PostgreSQL: %w", err)
		}
		if err := c.movePort(); err != nil {
			return err
		}
	}
	if c.wasStarted || c.options.Password == "" {
		c.wasStarted = true
		return nil
	}
	c.wasStarted = true
	return c.setPassword(ctx)
}

var errPortTaken = errors.New("the port is taken")

// movePort chooses another port. That is only possible before the first start, when the port is not in use by any caller.
func (c *Cluster) movePort() error {
	port, err := FreePort()
	if err != nil {
		return err
	}
	c.port.Store(int32(port))
	return c.writeConf()
}

// launch runs a postmaster and waits until it is ready.
func (c *Cluster) launch(ctx context.Context) error {
	log, err := os.OpenFile(c.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	logStart, err := log.Seek(0, 2)
	if err != nil {
		return err
	}

	cmd := exec.Command(filepath.Join(c.bin, "postgres"), "-D", c.DataDir())
	cmd.Dir = c.dir
	cmd.Env = c.environment()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = c.owner.attributes()
	if err := cmd.Start(); err != nil {
		return err
	}

	p := &postmaster{cmd: cmd, gone: make(chan struct{})}
	err = c.leash.Running(cmd.Process.Pid)
	go func() {
		p.err = cmd.Wait()
		_ = c.leash.Ended(cmd.Process.Pid) // fails after Remove, when the reaper has been released
		close(p.gone)
	}()
	c.process.Store(p)

	if err == nil {
		err = c.waitReady(ctx, p, logStart)
	}
	if err != nil {
		p.signal(syscall.SIGQUIT)
		<-p.gone
	}
	return err
}

// waitReady waits until the postmaster's pid file reports that it accepts connections, as pg_ctl does.
func (c *Cluster) waitReady(ctx context.Context, p *postmaster, logStart int64) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-p.gone:
			return c.startFailure(p, logStart)
		case <-ctx.Done():
			return fmt.Errorf("%w: %s", ctx.Err(), c.logSince(logStart))
		case <-tick.C:
			if c.ready(p.cmd.Process.Pid) {
				return nil
			}
		}
	}
}

// ready checks the first and the eighth line of postmaster.pid: process id and state.
func (c *Cluster) ready(pid int) bool {
	text, err := os.ReadFile(filepath.Join(c.DataDir(), "postmaster.pid"))
	if err != nil {
		return false
	}
	lines := strings.Split(string(text), "\n")
	return len(lines) >= 8 && lines[0] == strconv.Itoa(pid) && strings.TrimSpace(lines[7]) == "ready"
}

func (c *Cluster) startFailure(p *postmaster, logStart int64) error {
	log := c.logSince(logStart)
	if strings.Contains(log, "could not bind IPv4 address") {
		return fmt.Errorf("%w: %s", errPortTaken, log)
	}
	return fmt.Errorf("%w: %s", p.err, log)
}

func (c *Cluster) logSince(start int64) string {
	log := c.Log()
	return strings.TrimSpace(log[min(int(start), len(log)):])
}

// Stop stops the cluster, and returns how long it took until the postmaster had ended. If the cluster is stopped
// already, it does nothing. If ctx ends first, the server may still be stopping.
func (c *Cluster) Stop(ctx context.Context, mode Mode) (time.Duration, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.running()
	if p == nil {
		return 0, nil
	}
	began := time.Now()
	p.signal(syscall.Signal(mode))
	select {
	case <-p.gone:
		return time.Since(began), nil
	case <-ctx.Done():
		return time.Since(began), fmt.Errorf("stop PostgreSQL: %w", ctx.Err())
	}
}

// Reload makes the running cluster reload its settings.
func (c *Cluster) Reload() error { return c.Signal(syscall.SIGHUP) }

// Signal sends a signal to the running postmaster.
func (c *Cluster) Signal(signal syscall.Signal) error {
	p := c.running()
	if p == nil {
		return fmt.Errorf("signal PostgreSQL: %w", os.ErrProcessDone)
	}
	return p.cmd.Process.Signal(signal)
}

// PID returns the postmaster's process id, or 0 if the cluster is stopped.
func (c *Cluster) PID() int {
	p := c.running()
	if p == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// running returns the running postmaster, or nil.
func (c *Cluster) running() *postmaster {
	p := c.process.Load()
	if p == nil {
		return nil
	}
	select {
	case <-p.gone:
		return nil
	default:
		return p
	}
}

// setPassword sets the superuser's password over the Unix socket.
func (c *Cluster) setPassword(ctx context.Context) error {
	conn, err := c.Connect(ctx, "postgres")
	if err != nil {
		return fmt.Errorf("set password: %w", err)
	}
	defer conn.Close(ctx)
	quoted := strings.ReplaceAll(c.options.Password, "'", "''")
	if _, err := conn.Exec(ctx, "ALTER ROLE "+Superuser+" PASSWORD '"+quoted+"'"); err != nil {
		return fmt.Errorf("set password: %w", err)
	}
	return nil
}

// signal sends a signal to the process. It does nothing if the process has ended.
func (p *postmaster) signal(signal syscall.Signal) {
	_ = p.cmd.Process.Signal(signal)
}
