package deploy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// prometheusServer is the address of a running Prometheus.
type prometheusServer string

// startPrometheus starts a server that scrapes the targets as one job, four times a second.
func startPrometheus(t *testing.T, targets []string) prometheusServer {
	t.Helper()
	program, err := filepath.Abs("../bin/tools/prometheus")
	if err == nil {
		_, err = os.Stat(program)
	}
	if err != nil {
		t.Fatalf("%v: run make setup", err)
	}
	config := testkit.ConfigFile(t, `
global: {scrape_interval: 250ms}
scrape_configs: [{job_name: tidegate, static_configs: [{targets: [{{.}}]}]}]`, `"`+strings.Join(targets, `", "`)+`"`)
	address := unusedAddress(t)
	server := testkit.Command(t, nil, program, "--config.file="+config, "--web.listen-address="+address, "--storage.tsdb.path=data")
	server.WaitLog(t, time.Minute, "Server is ready to receive web requests")
	return prometheusServer(address)
}

// query returns the present value of each series of an expression.
func (p prometheusServer) query(t *testing.T, expr string) []float64 {
	t.Helper()
	address := fmt.Sprintf("http://%s/api/v1/query?query=%s", p, url.QueryEscape(expr))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var answer struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || answer.Error != "" {
		t.Fatalf("%s: %v %s", expr, err, answer.Error)
	}
	var values []float64
	for _, series := range answer.Data.Result {
		value, err := strconv.ParseFloat(fmt.Sprint(series.Value[1]), 64)
		if err != nil {
			t.Fatal(err)
		}
		values = append(values, value)
	}
	return values
}
