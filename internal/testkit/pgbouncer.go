package testkit

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

const bouncerConfig = `[databases]
%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
pool_mode = transaction
%s
`

// PgBouncer starts PgBouncer in transaction mode in front of the database at a URL, and returns the URL that leads through it.
// settings are further lines of pgbouncer.ini.
func PgBouncer(t testing.TB, database string, settings ...string) string {
	t.Helper()
	u := parsePGURL(t, database)
	target := fmt.Sprintf("%s = host=%s port=%s user=%s", filepath.Base(u.Path), u.Hostname(), u.Port(), u.User.Username())
	if password, has := u.User.Password(); has {
		target += " password='" + password + "'"
	}
	u.Host = withoutCancels(t, startBouncer(t, "nobody", target, append([]string{"auth_type = any", "default_pool_size = 5"}, settings...), nil))
	return u.String()
}

// withoutCancels returns an address that passes every connection on to target, except requests to cancel a query. PgBouncer 1.18
// and 1.19.0 crash if the sender of such a request leaves before the answer (https://github.com/pgbouncer/pgbouncer/pull/846). pgx sends one
// in the background when a context ends, so any process that exits may do that. PostgreSQL never promises that a request has an effect.
func withoutCancels(t testing.TB, target string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() }) // the connections end with PgBouncer
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go passUnlessCancel(client, target)
		}
	}()
	return listener.Addr().String()
}

func passUnlessCancel(client net.Conn, target string) {
	const cancelCode = 80877102
	defer client.Close()
	from := bufio.NewReader(client)
	if head, err := from.Peek(8); err != nil || binary.BigEndian.Uint32(head[4:]) == cancelCode {
		return
	}
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		_, _ = io.Copy(server, from)
		server.Close()
	}()
	_, _ = io.Copy(client, server)
}

func parsePGURL(t testing.TB, database string) *url.URL {
	t.Helper()
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// startBouncer starts PgBouncer in a folder with files, and returns its address. If the test runs as root, PgBouncer runs as account.
func startBouncer(t testing.TB, account, database string, settings []string, files map[string]string) string {
	t.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program = "/usr/sbin/pgbouncer" // not in every PATH
	}
	temp, err := holdTemp("tidegate-pgbouncer-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := temp.Release(); err != nil {
			t.Error(err)
		}
	})
	for name, text := range files {
		writeFile(t, filepath.Join(temp.Dir(), name), text)
	}
	port := freePort(t)
	config := filepath.Join(temp.Dir(), "pgbouncer.ini")
	writeFile(t, config, fmt.Sprintf(bouncerConfig, database, port, strings.Join(settings, "\n")))
	args := []string{config}
	if os.Geteuid() == 0 { // it refuses to run as root
		args = []string{"-u", account, config}
	}
	cmd := exec.Command(program, args...)
	cmd.Dir = temp.Dir()
	p, err := startProcess(temp, "pgbouncer", cmd)
	if err != nil {
		t.Fatalf("%v; make setup installs it", err)
	}
	t.Cleanup(func() { p.finish(t) })
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	Eventually(t, 10*time.Second, func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}, "pgbouncer listens")
	return address
}
