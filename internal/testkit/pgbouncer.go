package testkit

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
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
	u.Host = withoutCancels(t, startBouncer(t, "nobody", target, append([]string{"auth_type = any", "default_pool_size = 5"}, settings...), nil), nil)
	return u.String()
}

// poolerPorts holds the ports that lead to a PgBouncer.
var poolerPorts sync.Map

func isPooler(port uint16) bool {
	_, is := poolerPorts.Load(port)
	return is
}

// withoutCancels returns an address that passes every connection on to target, except requests to cancel a query. PgBouncer 1.18
// and 1.19.0 crash if the sender of such a request leaves before the answer (https://github.com/pgbouncer/pgbouncer/pull/846). pgx sends one
// in the background when a context ends, so any process that exits may do that. PostgreSQL never promises that a request has an effect.
// A request can be encrypted. With certs, which must be those of target, TLS therefore ends here and begins anew.
func withoutCancels(t testing.TB, target string, certs *Certs) string {
	t.Helper()
	var secure *tls.Config
	if certs != nil {
		pair, err := tls.X509KeyPair(certs.ServerCert, certs.ServerKey)
		if err != nil {
			t.Fatal(err)
		}
		secure = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
		secure.RootCAs.AppendCertsFromPEM(certs.CA)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() }) // the connections end with PgBouncer
	port := netip.MustParseAddrPort(listener.Addr().String()).Port()
	poolerPorts.Store(port, true)
	t.Cleanup(func() { poolerPorts.Delete(port) })

	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go passUnlessCancel(client, target, secure)
		}
	}()
	return listener.Addr().String()
}

// A connection's first packet begins with its length and one of these codes, or the version of the protocol.
const (
	cancelCode = 80877102
	tlsCode    = 80877103
)

func passUnlessCancel(client net.Conn, target string, secure *tls.Config) {
	defer client.Close()
	first, err := startupPacket(client)
	if err != nil {
		return
	}
	encrypted := secure != nil && binary.BigEndian.Uint32(first[4:]) == tlsCode
	if encrypted {
		if _, err := client.Write([]byte{'S'}); err != nil {
			return
		}
		client = tls.Server(client, secure)
		if first, err = startupPacket(client); err != nil {
			return
		}
	}
	if binary.BigEndian.Uint32(first[4:]) == cancelCode {
		return
	}
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	if encrypted {
		if _, err := server.Write(binary.BigEndian.AppendUint32([]byte{0, 0, 0, 8}, tlsCode)); err != nil {
			return
		}
		if _, err := io.ReadFull(server, make([]byte, 1)); err != nil { // after a refusal, the handshake fails
			return
		}
		server = tls.Client(server, &tls.Config{RootCAs: secure.RootCAs, ServerName: "localhost"})
	}
	go func() {
		_, _ = io.Copy(server, io.MultiReader(bytes.NewReader(first), client))
		server.Close()
	}()
	_, _ = io.Copy(client, server)
}

// startupPacket reads a connection's first packet whole, because PgBouncer refuses one that arrives in parts.
func startupPacket(client io.Reader) ([]byte, error) {
	const longest = 10_000 // as in PostgreSQL
	packet := make([]byte, longest)
	if _, err := io.ReadFull(client, packet[:8]); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(packet)
	if length < 8 || length > longest {
		return nil, fmt.Errorf("read startup packet: length %d", length)
	}
	_, err := io.ReadFull(client, packet[8:length])
	return packet[:length], err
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
