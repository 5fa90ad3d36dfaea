package main

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

func TestListenOfTheConsoleIsNotThatOfTheBridge(t *testing.T) {
	s := &settings{}
	cmd := newConsoleCmd(s)
	cmd.SetContext(t.Context())
	if err := cmd.ParseFlags([]string{"--listen", "127.0.0.1:9470", "--postgres-url", "postgres://localhost/db"}); err != nil {
		t.Fatal(err)
	}
	if cfg, _, err := s.load(cmd, pgsession.Unlimited()); err != nil || cfg.HTTP.Listen != "127.0.0.1:9464" {
		t.Errorf("configuration %+v, error %v", cfg, err)
	}
}
