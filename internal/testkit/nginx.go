package testkit

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

const nginxConfig = `daemon off; master_process off; pid %[1]s/nginx.pid; events {}
http {
	access_log off;
	client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
	%[2]s
	server { listen %[3]s; %[4]s }
}
`

// Nginx starts nginx, and returns its address. http and server are directives within the blocks of these names.
func Nginx(t testing.TB, http, server string) string {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil {
		program = "/usr/sbin/nginx" // not in every PATH
	}
	dir := t.TempDir()
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(freePort(t)))
	config := filepath.Join(dir, "nginx.conf")
	writeFile(t, config, fmt.Sprintf(nginxConfig, dir, http, address, server))

	Command(t, nil, program, "-e", filepath.Join(dir, "error.log"), "-p", dir, "-c", config)
	Eventually(t, 10*time.Second, func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}, "nginx listens; make setup installs it")
	return address
}
