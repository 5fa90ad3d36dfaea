package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/operate/setup"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// writeDraft writes the configuration, and the password file if that is new. With JSON, the report takes the place of standard output.
func writeDraft(cmd *cobra.Command, result *setup.Result, o setup.Options, asJSON bool) error {
	var text strings.Builder
	if err := result.Draft.Write(&text); err != nil {
		return err
	}

	return withPassword(result.NewPasswordFile, func() error {
		if asJSON && o.File == setup.Stdout {
			result.Report.Config = text.String()
			return nil
		}
		return writeOutput(cmd, o.File, text.String(), o.Force)
	})
}

// withPassword writes a random password to a new file, unless path is empty, and then calls write. If that fails, the file is removed.
func withPassword(path string, write func() error) error {
	if path == "" {
		return write()
	}

	if err := writeNew(path, grants.NewPassword()+"\n", 0o600, false); err != nil {
		return err
	}
	if err := write(); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// writeOutput writes to a file, or to standard output.
func writeOutput(cmd *cobra.Command, name, text string, force bool) error {
	if name == setup.Stdout {
		_, err := io.WriteString(cmd.OutOrStdout(), text)
		return err
	}
	return writeNew(name, text, 0o644, force)
}

// wouldRefuse reports whether writeOutput would fail because the file exists.
func wouldRefuse(name string, force bool) bool {
	if force || name == setup.Stdout {
		return false
	}

	_, err := os.Lstat(name)
	return err == nil
}

// writeNew writes a file. It overwrites an existing one only if force is set.
func writeNew(name, text string, perm fs.FileMode, force bool) error {
	mode := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if force {
		mode = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	}

	file, err := os.OpenFile(name, mode, perm)
	if errors.Is(err, fs.ErrExist) {
		return &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("write %s: the file exists", name),
			Hint: "--force overwrites it, -o FILE writes another file, -o - prints to standard output",
		}
	}
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("write %s: %w", name, err)}
	}

	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}
