package publish

import "testing"

func TestAClosedConnectionReadsNoCredentials(t *testing.T) {
	reads := 0
	cfg := Config{URL: startServer(t, nil).URL()}
	cfg.Current = func() Config {
		reads++
		return cfg
	}
	c := connectWith(t, cfg, Hooks{})
	beforeReconnect := c.nc.Opts.CustomReconnectDelayCB

	beforeReconnect(1)
	if reads != 1 {
		t.Fatalf("an open connection has read its credentials %d times, want 1", reads)
	}

	c.Close()
	beforeReconnect(1)
	if reads != 1 {
		t.Error("a closed connection has read its credentials")
	}
}
