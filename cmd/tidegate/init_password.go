package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
)

// addPassword refers to the file of --password-file in a draft. It returns the file's path if the file has yet to be created.
func (f *initFlags) addPassword(d *config.Draft, r *initReport) (missing string, err error) {
	if f.passwordFile == "" {
		return "", nil
	}
	path, err := filepath.Abs(f.passwordFile)
	if err != nil {
		return "", fmt.Errorf("find --password-file: %w", err)
	}
	if output, _ := filepath.Abs(r.File); output == path {
		return "", usage("init: --password-file names the configuration file", "choose another name")
	}
	d.Values["postgres.password_file"] = path
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if r.roleExists {
		return "", usage(fmt.Sprintf("init: role %q exists, and tidegate does not change its password", f.role),
			"write its password to "+f.passwordFile+", or name a new role with --role")
	}
	d.Notes = append(d.Notes, "The new role's password is in "+path+". Keep that file out of version control.")
	return path, nil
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
