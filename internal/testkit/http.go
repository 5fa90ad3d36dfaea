package testkit

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// URL returns the address of a page of the process's HTTP server, such as URL("/metrics").
func (p *Process) URL(path string) string { return "http://" + p.http + path }

// WaitReady waits until /readyz returns 200. The test fails after timeout, or as soon as the process ends.
func (p *Process) WaitReady(t testing.TB, timeout time.Duration) {
	t.Helper()
	Eventually(t, timeout, func() bool {
		if !p.Running() {
			t.Fatalf("%s ended before it was ready", p.name)
		}
		return p.IsReady()
	}, "%s is ready", p.name)
}

// WaitStandby waits until /status says that the bridge stands by. The test fails after timeout, or as soon as the process ends.
func (p *Process) WaitStandby(t testing.TB, timeout time.Duration) {
	t.Helper()
	Eventually(t, timeout, func() bool {
		if !p.Running() {
			t.Fatalf("%s ended before it stood by", p.name)
		}
		return p.IsStandby()
	}, "%s stands by", p.name)
}

// IsStandby reports whether /status says that the bridge stands by.
func (p *Process) IsStandby() bool {
	var status struct{ Bridge struct{ Role string } }
	_, text, err := p.get("/status")
	return err == nil && json.Unmarshal([]byte(text), &status) == nil && status.Bridge.Role == "standby"
}

// IsReady reports whether /readyz returns 200.
func (p *Process) IsReady() bool {
	status, _, err := p.get("/readyz")
	return err == nil && status == http.StatusOK
}

// Get returns a page's status and text. The test fails if there is no response.
func (p *Process) Get(t testing.TB, path string) (status int, text string) {
	t.Helper()
	status, text, err := p.get(path)
	if err != nil {
		t.Fatal(err)
	}
	return status, text
}

func (p *Process) get(path string) (status int, text string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), Patience(answerTimeout))
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL(path), nil)
	if err != nil {
		return 0, "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, string(body), err
}

// Metric returns the sum of a metric's samples that have all the labels, or 0 if there is none. Labels are written as
// in the exposition format: Metric(t, "tidegate_reconnects_total", `side="nats"`).
func (p *Process) Metric(t testing.TB, name string, labels ...string) float64 {
	t.Helper()
	_, text := p.Get(t, "/metrics")
	sum, err := sumSamples(text, name, labels)
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

func sumSamples(exposition, name string, labels []string) (float64, error) {
	sum := 0.0
	lines := bufio.NewScanner(strings.NewReader(exposition))
	for lines.Scan() {
		rest, ok := strings.CutPrefix(lines.Text(), name)
		if !ok || rest == "" || (rest[0] != '{' && rest[0] != ' ') {
			continue
		}
		set, value := rest[:strings.LastIndexByte(rest, ' ')], rest[strings.LastIndexByte(rest, ' ')+1:]
		if slices.ContainsFunc(labels, func(label string) bool { return !hasLabel(set, label) }) {
			continue
		}
		number, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return 0, fmt.Errorf("read metric %q: %w", lines.Text(), err)
		}
		sum += number
	}
	return sum, lines.Err()
}

// hasLabel reports whether a label set, including its braces, contains the label.
func hasLabel(set, label string) bool {
	return strings.Contains(set, "{"+label) || strings.Contains(set, ","+label)
}

// PeakMemory returns the peak resident memory of the running process, in bytes. It works on Linux only.
func (p *Process) PeakMemory(t testing.TB) int64 {
	t.Helper()
	peak, err := PeakMemoryOf(p.PID())
	if err != nil {
		t.Fatal(err)
	}
	return peak
}

// PeakMemoryOf returns the peak resident memory of a running process, in bytes. It works on Linux only.
func PeakMemoryOf(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, rest, ok := strings.Cut(string(status), "VmHWM:")
	var kib int64
	if _, err := fmt.Sscan(rest, &kib); !ok || err != nil {
		return 0, fmt.Errorf("read the peak memory of process %d: it has no VmHWM", pid)
	}
	return kib << 10, nil
}
