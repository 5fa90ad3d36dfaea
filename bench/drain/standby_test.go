package main

import "testing"

func TestACommitReturnsBesideTheSynchronousStandby(t *testing.T) {
	e := &environment{}
	defer func() {
		if err := e.close(); err != nil {
			t.Error(err)
		}
	}()
	if err := e.makeFolder(); err != nil {
		t.Fatal(err)
	}
	if err := e.startPostgres(t.Context(), &options{standby: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := e.sql.Exec(t.Context(), "SET synchronous_commit = on; CREATE TABLE replicated ()"); err != nil {
		t.Fatal(err)
	}
}
