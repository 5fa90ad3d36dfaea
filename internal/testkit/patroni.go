package testkit

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// Patroni is a cluster of two members, with a Raft store of its own. It needs `scripts/setup.sh patroni`.
type Patroni struct {
	Members [2]*PatroniMember
	dir     string
}

// PatroniMember is one Patroni with its PostgreSQL.
type PatroniMember struct {
	*Process
	Name       string
	port, rest int
	data       string
	config     string
}

// patroniTimeout bounds each change of the cluster.
const patroniTimeout = 2 * time.Minute

// These are Patroni's defaults, except that it acts sooner: a crash of PostgreSQL causes a failover at once, after which the former leader is
// cloned again.
const patroniConfig = `
scope: test
name: %[1]s
restapi: {listen: "127.0.0.1:%[2]d", connect_address: "127.0.0.1:%[2]d"}
raft: {data_dir: %[4]s, partner_addrs: ["127.0.0.1:%[5]d"]}
bootstrap:
  dcs: {ttl: 40, loop_wait: 1, retry_timeout: 15, master_start_timeout: 0, postgresql: {parameters: {wal_level: logical, fsync: "off"}}, %[7]s}
  initdb: [{encoding: UTF8}, {locale: C}, no-sync]
postgresql:
  listen: 127.0.0.1:%[3]d
  connect_address: 127.0.0.1:%[3]d
  data_dir: %[4]s/%[1]s
  bin_dir: %[6]s
  pgpass: %[4]s/%[1]s.pgpass
  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: x}}
  parameters: {unix_socket_directories: ""}
  basebackup: {checkpoint: fast}
  remove_data_directory_on_diverged_timelines: true
  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
`

// StartPatroni starts a leader and a replica. settings are further dynamic settings, as entries of a YAML mapping in one line.
func StartPatroni(t testing.TB, settings string) *Patroni {
	t.Helper()
	bin, err := pgcluster.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "tidegate-patroni-")
	if err != nil {
		t.Fatal(err)
	}
	p := &Patroni{dir: dir}
	t.Cleanup(func() { p.remove(t) }) // after the processes of Patroni have ended, which would start PostgreSQL again
	if os.Geteuid() == 0 {
		if out, err := exec.Command("chown", "postgres:", dir).CombinedOutput(); err != nil {
			t.Fatalf("chown: %v: %s", err, out)
		}
	}
	port := func() int {
		free, err := pgcluster.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		return free
	}
	raft := port()
	p.start(t, "patroni_raft_controller", "raft", fmt.Sprintf(`raft: {data_dir: %s, self_addr: "127.0.0.1:%d"}`, dir, raft))
	for i, role := range []string{"/primary", "/replica"} {
		m := &PatroniMember{Name: fmt.Sprint("member", i), port: port(), rest: port()}
		m.data, p.Members[i] = filepath.Join(dir, m.Name), m
		m.config = fmt.Sprintf(patroniConfig, m.Name, m.rest, m.port, dir, raft, bin, settings)
		m.Process = p.start(t, "patroni", m.Name, m.config)
		m.Await(t, role)
	}
	return p
}

func (p *Patroni) start(t testing.TB, program, name, config string) *Process {
	t.Helper()
	file := filepath.Join(p.dir, name+".yaml")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	command := []string{"env", "--chdir", p.dir, "HOME=" + p.dir, program, file}
	if os.Geteuid() == 0 {
		command = append([]string{"setpriv", "--reuid", "postgres", "--regid", "postgres", "--init-groups"}, command...)
	}
	return Command(t, nil, command[0], command[1:]...)
}

func (p *Patroni) remove(t testing.TB) {
	for _, m := range p.Members {
		if m != nil {
			m.Crash()
		}
	}
	Eventually(t, stopTimeout, func() bool { return os.RemoveAll(p.dir) == nil }, "the folder of Patroni is removed")
}

// URL returns the address of a database on whichever member is the leader.
func (p *Patroni) URL(user, database string) string {
	return fmt.Sprintf("postgres://%s@127.0.0.1:%d,127.0.0.1:%d/%s?sslmode=disable&target_session_attrs=read-write", user, p.Members[0].port, p.Members[1].port, database)
}

// URL returns the address at which the superuser connects to this member.
func (m *PatroniMember) URL(database string) string {
	return fmt.Sprintf("postgres://postgres@127.0.0.1:%d/%s?sslmode=disable", m.port, database)
}

// Await waits until a health check of Patroni's REST API passes, such as /primary, /replica or /synchronous.
func (m *PatroniMember) Await(t testing.TB, path string) {
	t.Helper()
	Eventually(t, patroniTimeout, func() bool { return m.call(t, http.MethodGet, path, "") == nil }, "%s passes %s", m.Name, path)
}

// Request repeats a request to Patroni's REST API until it is carried out.
func (m *PatroniMember) Request(t testing.TB, method, path, body string) {
	t.Helper()
	Eventually(t, patroniTimeout, func() bool {
		err := m.call(t, method, path, body)
		if err != nil {
			t.Logf("%s %s: %v", method, path, err)
		}
		return err == nil
	}, "%s carries out %s", m.Name, path)
}

func (m *PatroniMember) call(t testing.TB, method, path, body string) error {
	request, err := http.NewRequestWithContext(t.Context(), method, fmt.Sprintf("http://127.0.0.1:%d%s", m.rest, path), strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Timeout: patroniTimeout}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}

// SetTags replaces the member's tags, and makes Patroni reload them. They are entries of a YAML mapping in one line.
func (m *PatroniMember) SetTags(t testing.TB, tags string) {
	t.Helper()
	if err := os.WriteFile(m.data+".yaml", []byte(m.config+"tags: {"+tags+"}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	m.Signal(t, syscall.SIGHUP)
}

// Crash ends the member's PostgreSQL without a checkpoint, if it runs.
func (m *PatroniMember) Crash() {
	text, _ := os.ReadFile(filepath.Join(m.data, "postmaster.pid"))
	line, _, _ := bytes.Cut(text, []byte("\n"))
	if pid, _ := strconv.Atoi(string(line)); pid > 0 {
		_ = syscall.Kill(pid, syscall.SIGQUIT) // it may just have ended
	}
}
