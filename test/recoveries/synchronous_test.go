package recoveries_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// cutOffStandby is a failover to a synchronous standby that the last commit has not reached.
var cutOffStandby = history{
	name: "wal-synchronous-standby-cut-off", kind: "wal",
	incidents: []incident{{name: postgresFailedOver, cause: failOverWhileACommitWaits, meets: []condition{running}}},
	fix:       func(v *variant) { v.supervised = true },
}

// failOverWhileACommitWaits loses a commit that has never returned. The record lacks its row, so a message of it fails the history.
func failOverWhileACommitWaits(s *system) {
	s.stopBridges(syscall.SIGTERM)
	testkit.SynchronousStandby(s, s.URL, "walreceiver")
	s.startActive()
	s.write(s.main, 3, ordinary)
	s.awaitPublished()

	s.holdApplication(func() {
		testkit.Exec(s, s.URL, "SET synchronous_commit = on; CREATE TABLE replicated ()") // the standby has all earlier commits
		s.DetachStandby(s, s.standby)
		returned := s.commitUnrecordedRow()
		testkit.Eventually(s, timeout, func() bool {
			s.observe()
			return slices.ContainsFunc(s.bridges.processes(), func(p *testkit.Process) bool {
				return strings.Contains(p.Log(), "waits for a synchronous standby")
			})
		}, "a bridge waits for the commit")

		s.formerPrimary = s.PG
		s.must(os.RemoveAll(slotFolder(s.standby)))
		s.FailOver(s, s.standby, testkit.Immediate)
		if <-returned == nil {
			s.Fatal("the commit has returned without the standby")
		}
	})
}

// commitUnrecordedRow begins to commit a row that has no number, and returns where the outcome arrives.
func (s *system) commitUnrecordedRow() <-chan error {
	values := `'order', '1', 'e', '{"n": 0}', '{}'`
	if !s.main.undated {
		values += ", now()"
	}
	sql := fmt.Sprintf("SET synchronous_commit = on; INSERT INTO %s (%s) VALUES (%s)", s.main.name, s.main.columns, values)
	conn, returned := testkit.Connect(s, s.URL), make(chan error, 1)
	go func() {
		_, err := conn.Exec(context.Background(), sql)
		returned <- err
	}()
	return returned
}
