// Package reaper ends helper processes and removes their folder when this process ends, whether by returning, a panic, os.Exit or
// SIGKILL. So throwaway servers leave nothing behind.
package reaper

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
)

// watcher outlives this process. Its standard input is closed when this process ends. It then ends the processes that were
// registered and have not ended, first with SIGQUIT (PostgreSQL's immediate shutdown, which also frees its shared memory), then
// with SIGKILL, and removes the folder.
const watcher = `
trap '' INT TERM HUP QUIT
pids=''
while read -r verb pid; do
	kept=''
	for p in $pids; do [ "$p" = "$pid" ] || kept="$kept $p"; done
	pids=$kept
	[ "$verb" = run ] && pids="$pids $pid"
done
for p in $pids; do kill -QUIT "$p"; kill -CONT "$p"; done
for p in $pids; do
	n=0
	while [ "$n" -lt 50 ] && kill -0 "$p"; do sleep 0.1; n=$((n + 1)); done
	kill -KILL "$p"
done
n=0
while [ "$n" -lt 20 ] && ! rm -rf -- "$1"; do sleep 0.1; n=$((n + 1)); done
[ ! -e "$1" ]
`

// Leash ties a folder, and the processes that use it, to this process.
type Leash struct {
	dir string
	cmd *exec.Cmd

	mu    sync.Mutex
	input io.WriteCloser
}

// Hold starts the watcher for dir. The caller calls Release when done.
func Hold(dir string) (*Leash, error) {
	cmd := exec.Command("/bin/sh", "-c", watcher, "leash", dir)
	cmd.Dir = "/"
	// A process group of its own, so that Ctrl-C on a terminal does not reach it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", dir, err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("watch %s: %w", dir, err)
	}
	return &Leash{dir: dir, cmd: cmd, input: input}, nil
}

// Dir returns the folder.
func (l *Leash) Dir() string { return l.dir }

// Running registers the process pid, which must not outlive this one.
func (l *Leash) Running(pid int) error { return l.send("run", pid) }

// Ended removes the process pid, which has ended: its pid may be reused.
func (l *Leash) Ended(pid int) error { return l.send("ended", pid) }

func (l *Leash) send(verb string, pid int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.input == nil {
		return fmt.Errorf("watch process %d: %w", pid, os.ErrClosed)
	}
	if _, err := fmt.Fprintf(l.input, "%s %d\n", verb, pid); err != nil {
		return fmt.Errorf("watch process %d: %w", pid, err)
	}
	return nil
}

// Release ends the registered processes, removes the folder, and waits until both are done. Further calls do nothing.
func (l *Leash) Release() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.input == nil {
		return nil
	}
	err := l.input.Close()
	l.input = nil
	if waited := l.cmd.Wait(); waited != nil {
		err = waited
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", l.dir, err)
	}
	return nil
}
