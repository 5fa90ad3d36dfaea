package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

// program runs commands of tidegate in the demo's folder, where they find its configuration.
type program struct {
	path, dir string
	leash     *reaper.Leash
}

// process is a command that has been started.
type process struct {
	cmd   *exec.Cmd
	log   string // the file with its output
	ended chan struct{}
}

// start starts a command, which is killed when ctx or this process ends. Its output is appended to a file in the folder.
func (p program) start(ctx context.Context, file string, env []string, args ...string) (*process, error) {
	log, err := os.OpenFile(filepath.Join(p.dir, file), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	cmd := exec.CommandContext(ctx, p.path, args...)
	cmd.Dir = p.dir
	cmd.Env = append([]string{"TIDEGATE_LOG_FORMAT=text"}, env...) // the user's variables could lead to real servers
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches only the demo
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start tidegate %s: %w", args[0], err)
	}
	if err := p.leash.Running(cmd.Process.Pid); err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}

	started := &process{cmd: cmd, log: log.Name(), ended: make(chan struct{})}
	go func() {
		defer close(started.ended)
		_ = cmd.Wait()                     // ProcessState has the result
		_ = p.leash.Ended(cmd.Process.Pid) // fails only if the leash is gone
	}()
	return started, nil
}

// end sends a signal, and waits until the process has ended.
func (p *process) end(signal syscall.Signal) {
	_ = p.cmd.Process.Signal(signal) // it may have ended already
	<-p.ended
}

// failure returns an error if the process has ended.
func (p *process) failure() error {
	select {
	case <-p.ended:
		return fmt.Errorf("tidegate %s has ended unexpectedly: %s", p.cmd.Args[1], p.cmd.ProcessState)
	default:
		return nil
	}
}

// awaitReady waits until the process says at its address that it is ready.
func (p *process) awaitReady(ctx context.Context, listen string) error {
	return poll(ctx, "wait until tidegate "+p.cmd.Args[1]+" is ready", func() (bool, error) {
		return answersOK(ctx, "http://"+listen+"/readyz"), p.failure()
	})
}
