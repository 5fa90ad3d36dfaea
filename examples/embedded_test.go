package examples_test

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestTheEmbeddedServiceBillsEachOfItsOrders(t *testing.T) {
	if source, err := os.ReadFile("embedded/main.go"); err != nil || strings.Count(string(source), "\n") >= 100 {
		t.Errorf("the example must have fewer than a hundred lines (%v)", err)
	}
	bin := t.TempDir()
	build(t, ".", "go", "build", "-o", bin, "./embedded")
	d := startDemo(t)
	testkit.Exec(t, d.url, "CREATE DATABASE shop")
	url := d.url + "&dbname=shop"
	for orders := 1; orders <= 2; orders++ {
		p := testkit.Command(t, append(d.env, "DATABASE_URL="+url), bin+"/embedded")
		p.WaitLog(t, startTimeout, "billing order")
		testkit.Eventually(t, workTimeout, func() bool {
			return testkit.Value[int](t, url, "SELECT count(*) FROM invoices JOIN orders ON id = order_id") == orders
		}, "order %d has no invoice", orders)
		p.Signal(t, syscall.SIGINT)
		if code := p.Wait(t, workTimeout); code != 0 {
			t.Errorf("exit code %d", code)
		}
	}
	d.stop(t)
}
