package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

// stopTimeout is how long a process may take to shut down.
const stopTimeout = 20 * time.Second

// process is a program that runs beside the benchmark and does not outlive it.
type process struct {
	name  string
	cmd   *exec.Cmd
	log   string // file with its standard error
	gone  chan struct{}
	err   error     // result of Wait; valid once gone is closed
	ended time.Time // when it ended; valid once gone is closed
}

// startProcess starts cmd in the leash's directory and in its own process group. Its output goes to the log file, except standard
// output if the caller has redirected it.
func startProcess(held *reaper.Leash, name string, cmd *exec.Cmd) (*process, error) {
	p := &process{name: name, cmd: cmd, log: filepath.Join(held.Dir(), name+".log"), gone: make(chan struct{})}
	log, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Dir, cmd.Stderr = held.Dir(), log
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	told := held.Running(cmd.Process.Pid) // before Wait: until then the process id is not reused
	go func() {
		p.err = cmd.Wait()
		p.ended = time.Now()
		_ = held.Ended(cmd.Process.Pid)
		close(p.gone)
	}()
	if told != nil {
		p.kill()
	}
	return p, told
}

func (p *process) pid() int { return p.cmd.Process.Pid }

// stop terminates the process, and returns an error if it does not shut down cleanly.
func (p *process) stop() error {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-p.gone:
		return p.failure()
	case <-timer.C:
		p.kill()
		return fmt.Errorf("stop %s: it still runs after %v", p.name, stopTimeout)
	}
}

// kill ends the process at once. It may have ended already.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.gone
}

// failure returns the error of an ended process, or nil if it succeeded.
func (p *process) failure() error {
	if p.err == nil {
		return nil
	}
	return fmt.Errorf("run %s: %w: %s", p.name, p.err, p.tail())
}

// endedEarly returns the error for a process that ended before its work was done.
func (p *process) endedEarly() error {
	if err := p.failure(); err != nil {
		return err
	}
	return fmt.Errorf("run %s: it ended too early: %s", p.name, p.tail())
}

// tail returns the end of the process's log.
func (p *process) tail() string {
	file, err := os.Open(p.log)
	if err != nil {
		return err.Error()
	}
	defer file.Close()
	const most = 2 << 10
	if end, err := file.Seek(0, io.SeekEnd); err == nil {
		_, _ = file.Seek(max(0, end-most), io.SeekStart)
	}
	text, err := io.ReadAll(file)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text))
}

// cleanEnv returns the environment without the variables that configure tidegate or PostgreSQL's programs, and with more added.
func cleanEnv(more ...string) []string {
	var env []string
	for _, entry := range os.Environ() {
		if !strings.HasPrefix(entry, "TIDEGATE_") && !strings.HasPrefix(entry, "PG") {
			env = append(env, entry)
		}
	}
	return append(env, more...)
}

// command returns a call of a bridge's program, in that bridge's environment.
func (o *options) command(r rival, args ...string) *exec.Cmd {
	cmd := exec.Command(cmp.Or(r.program, o.tidegate), args...)
	cmd.Env = cleanEnv(r.env...)
	return cmd
}

// runCommand returns the command that runs a bridge with a configuration file. With -profile, today's bridge runs inside a child of this
// program, which writes its profiles to files whose paths begin with profile.
func (o *options) runCommand(r rival, file, profile string) (*exec.Cmd, error) {
	if o.profile == "" || r.program != "" {
		return o.command(r, "run", "--config", file), nil
	}
	cmd, err := self("bridge", file, profile)
	if err == nil {
		cmd.Env = cleanEnv(r.env...)
	}
	return cmd, err
}

// self returns a command that runs this program as a child process.
func self(args ...string) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.Command(program, append([]string{childArg}, args...)...)
	cmd.Env = cleanEnv()
	return cmd, nil
}
