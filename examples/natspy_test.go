//go:build natspy

package examples_test

import "testing"

// It needs nats-py in bin/venv, which `make examples` does not install: see README.md.
func TestPythonConsumersSharePartitions(t *testing.T) {
	python := absolute(t, "../bin/venv/bin/python")
	sharePartitions(t, []string{python, absolute(t, "python/producer.py")}, []string{python, "-B", absolute(t, "python/consumer.py")})
}

func TestPythonConsumerInProduction(t *testing.T) {
	python := absolute(t, "../bin/venv/bin/python")
	copied := copyAsReturns(t, "python/consumer.py", "python/shipping.py")
	inProduction(t, []string{python, "-B"}, absolute(t, "python/consumer.py"), copied+"/consumer.py")
}
