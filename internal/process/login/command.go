package login

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	renewAfter  = 5 * time.Minute // a token of RDS lasts 15 minutes
	rerunAfter  = time.Second     // the shortest pause between two runs
	maxPassword = 64 << 10        // PostgreSQL reads no longer one
)

// command is the password command for one server and user. It is slow, so connections share its runs and its last password.
type command struct {
	args, env []string
	timeout   time.Duration

	mu       sync.Mutex
	password string        // of the last run that succeeded
	usable   bool          // there is a password, and the server has not refused it
	err      error         // of the last run
	ended    time.Time     // when the last run did
	pause    time.Duration // before the next one
	running  chan struct{}
	stop     context.CancelFunc
	waiting  int
}

// get returns the password. It waits for a run only if it has no usable one. A run outlasts the deadline of ctx, so that a caller with
// little time finds the password at its next try. It is stopped when the last caller that waits is cancelled.
//
// A usable password is returned even if its renewal has failed. In the pause after a run, a refused one is returned again, with the error of
// that run, which may be nil.
func (c *command) get(ctx context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	age := time.Since(c.ended)
	isRunDue := age > renewAfter || !c.usable && age > c.pause
	if c.running == nil && isRunDue {
		c.start(ctx)
	}

	if !c.usable && c.running != nil {
		c.wait(ctx)
		if errors.Is(ctx.Err(), context.Canceled) && c.waiting == 0 && c.running != nil {
			c.stop()
			c.wait(context.WithoutCancel(ctx))
		}
		if ctx.Err() != nil {
			return "", fmt.Errorf("wait for postgres.password_command: %w", ctx.Err())
		}
	}
	if c.usable {
		return c.password, nil
	}
	return c.password, c.err
}

// wait releases the lock until the run or ctx ends.
// The caller holds the lock, and a run is under way.
func (c *command) wait(ctx context.Context) {
	running := c.running
	c.waiting++
	c.mu.Unlock()
	select {
	case <-running:
	case <-ctx.Done():
	}
	c.mu.Lock()
	c.waiting--
}

// start begins a run. The caller holds the lock.
func (c *command) start(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), c.timeout)
	c.running, c.stop = make(chan struct{}), stop
	go func() {
		defer stop()
		password, err := c.run(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil {
			c.password, c.usable = password, true
		}
		c.pause = rerunAfter
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			c.pause = 2 * rotationGrace // outlasts Retry, so that one login does not wait for a second timeout
		}
		close(c.running)
		c.err, c.ended, c.running = err, time.Now(), nil
	}()
}

// used records the result of a login.
// It ignores a password that has been replaced since, and an error that is no refusal.
func (c *command) used(password string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if password == c.password && (err == nil || isRefusal(err)) {
		c.usable = err == nil
	}
}

// run returns the line that the command prints. Errors quote neither its arguments nor its output: both may hold secrets.
func (c *command) run(ctx context.Context) (string, error) {
	var out output
	cmd := exec.CommandContext(ctx, c.args[0], c.args[1:]...)
	cmd.Env, cmd.Stdout, cmd.WaitDelay = append(os.Environ(), c.env...), &out, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that the children of a script end with it
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	err := cmd.Run()
	password := strings.TrimRight(string(out), "\r\n")
	var why string
	switch {
	case len(out) > maxPassword:
		why = "printed more than 64 KiB"
	case err != nil && ctx.Err() != nil:
		why = fmt.Sprintf("did not end within postgres.password_timeout (%s)", c.timeout)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay): // an agent that it started may keep the output open
		why = "failed: " + err.Error()
	case password == "":
		why = "printed nothing"
	case strings.ContainsAny(password, "\n\x00"):
		why = "printed more than one line of text"
	default:
		return password, nil
	}
	return "", unavailable("postgres.password_command "+why, "run the command as this user to see its messages; it must print only the password")
}

// output collects what a command prints, and fails when that is too long for a password.
type output []byte

func (o *output) Write(p []byte) (int, error) {
	if *o = append(*o, p...); len(*o) > maxPassword {
		return len(p), errors.New("too long")
	}
	return len(p), nil
}
