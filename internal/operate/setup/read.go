package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Facts is all that Decide knows beyond the options.
type Facts struct {
	// Former is what the file says that will be overwritten.
	Former config.Former
	// Database is nil if none was searched.
	Database *Database
	// SearchError is why an optional search has failed.
	SearchError error
	NATS        NATS
	// HasCredsFile means that the login to NATS is a .creds file, whether or not NATS takes it.
	HasCredsFile bool
	Password     PasswordFile
}

// PasswordFile describes the file of Options.PasswordFile.
type PasswordFile struct {
	Path     string // absolute; "" if none was asked for
	Missing  bool
	IsOutput bool // it is Options.File
}

// Read gathers the facts, and changes nothing. flags and the environment say where NATS is, which need not be running yet.
func Read(ctx context.Context, o Options, flags *pflag.FlagSet) (Facts, error) {
	if err := o.check(); err != nil {
		return Facts{}, err
	}

	var f Facts
	if o.Force && o.File != Stdout {
		f.Former = config.ReadFormer(o.File)
	}

	if o.URL != "" {
		f.Database, f.SearchError = readDatabase(ctx, o, f.Former)
	}
	mayGoOn := o.SearchIsOptional && ctx.Err() == nil
	if f.SearchError != nil && !mayGoOn {
		return Facts{}, f.SearchError
	}

	if f.Database != nil || o.Keys["nats.url"] != "" {
		f.NATS = readNATS(ctx, flags)
	}
	f.HasCredsFile = os.Getenv("TIDEGATE_NATS_CREDS_FILE") != "" // the key has no flag

	var err error
	f.Password, err = readPasswordFile(o)
	return f, err
}

// readPasswordFile describes the password file without opening it. Only one that is known not to exist is Missing.
func readPasswordFile(o Options) (PasswordFile, error) {
	if o.PasswordFile == "" {
		return PasswordFile{}, nil
	}

	path, err := filepath.Abs(o.PasswordFile)
	if err != nil {
		return PasswordFile{}, fmt.Errorf("find --password-file: %w", err)
	}

	output, _ := filepath.Abs(o.File)
	_, err = os.Stat(path)
	return PasswordFile{Path: path, Missing: errors.Is(err, fs.ErrNotExist), IsOutput: path == output}, nil
}
