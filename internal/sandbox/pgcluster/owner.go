package pgcluster

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// owner is the user that PostgreSQL runs as, because it refuses to run as root. It is nil if this process does not run as root.
type owner struct{ uid, gid int }

// findOwner returns the user for PostgreSQL if this process runs as root: "postgres" if it exists, otherwise "nobody".
func findOwner() (*owner, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		account, err := user.Lookup(name)
		if err != nil {
			continue
		}
		uid, uidErr := strconv.Atoi(account.Uid)
		gid, gidErr := strconv.Atoi(account.Gid)
		if uidErr == nil && gidErr == nil {
			return &owner{uid, gid}, nil
		}
	}
	return nil, fmt.Errorf("choose a user for PostgreSQL: it refuses to run as root, and neither user postgres nor nobody exists")
}

// attributes returns process attributes for the owner. A process group of its own keeps Ctrl-C in a terminal from
// reaching the server.
func (o *owner) attributes() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setpgid: true}
	if o != nil {
		attr.Credential = &syscall.Credential{Uid: uint32(o.uid), Gid: uint32(o.gid)}
	}
	return attr
}

// chown makes o the owner of path.
func (o *owner) chown(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, o.uid, o.gid)
}

// makeDir creates a folder that the owner can reach and other users cannot read.
func (o *owner) makeDir(pattern string) (string, error) {
	var reasons []error
	for _, parent := range []string{os.TempDir(), "/tmp", "/var/tmp"} {
		if o != nil && !openToAll(parent) {
			reasons = append(reasons, fmt.Errorf("%s is missing, or not open to all users", parent))
			continue
		}
		dir, err := os.MkdirTemp(parent, pattern)
		if err != nil {
			reasons = append(reasons, err)
			continue
		}
		if err := o.chown(dir); err != nil {
			os.Remove(dir)
			return "", err
		}
		return dir, nil
	}
	return "", fmt.Errorf("make a folder for PostgreSQL: no temporary folder that its user can enter: %w", errors.Join(reasons...))
}

// openToAll reports whether every user may enter dir and all its parent folders.
func openToAll(dir string) bool {
	for {
		info, err := os.Stat(dir)
		if err != nil || info.Mode()&0o001 == 0 {
			return false
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return true
		}
		dir = parent
	}
}
