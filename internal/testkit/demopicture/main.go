// Command demopicture runs the demo's story in a terminal, and writes what that shows as an animated SVG. `make demo-picture` calls it.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"github.com/creack/pty"
)

// The size of the terminal.
const (
	columns = 80
	rows    = 24
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "demopicture:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: demopicture PROGRAM PICTURE.svg")
	}
	demo := exec.Command(args[0], "demo", "--story")
	demo.Env = append(os.Environ(), "TERM=xterm", "NO_COLOR=")
	terminal, err := pty.StartWithSize(demo, &pty.Winsize{Cols: columns, Rows: rows})
	if err != nil {
		return err
	}
	defer terminal.Close()

	output, err := io.ReadAll(terminal)
	if errors.Is(err, syscall.EIO) { // the terminal was closed
		err = nil
	}
	if err := errors.Join(err, demo.Wait()); err != nil {
		return fmt.Errorf("run the demo: %w\n%s", err, output)
	}
	return os.WriteFile(args[1], []byte(draw(frames(string(output)))), 0o644)
}
