#!/usr/bin/env bash
# Runs the tests of the two protocols, and the built bridge from end to end, on one version of PostgreSQL or nats-server, with the
# programs that test-versions.sh has built into PROGRAMS. Prints one line at the end, and after a failure also the relevant lines
# of the log, all at once because several versions run in parallel. Arguments: postgres or nats-server, its version, and its directory.
set -euo pipefail
cd "$(dirname "$0")/.."

what=$1 version=$2 place=$3
log=$LOGS/$what-$version.log
start=$SECONDS
status=0

# run PACKAGE FLAGS... runs the tests of a package whose result can depend on the server's version, and continues if they fail.
run() {
	local package=$1
	shift
	printf '=== package %s\n' "$package"
	(cd "$package" && exec "$PROGRAMS/${package##*/}.test" -test.timeout=12m -test.v "$@") || status=1
}

# These faults depend on how the servers themselves behave.
faults=(
	kill_-9_bridge
	kill_-9_nats-server
	Postgres_crash_under_a_long_transaction
	Postgres_stopped
	Postgres_stopped_while_NATS_is_down
	walsender_terminated
	poison_rows_of_every_kind
)

# run_faults runs them. A fault that does not run, because it was renamed or is not part of the short form, counts as failed.
run_faults() {
	local name
	run test/faults -test.run "TestFaultsLoseNothing/fault/^($(IFS='|' && echo "${faults[*]}"))\$"
	for name in "${faults[@]}"; do
		grep -qF "/fault/$name/slot (" "$log" || printf 'no tests to run: fault %s\n' "$name"
	done
}

test_postgres() {
	export POSTGRES_BIN=$place/bin NATS_SERVER_BIN=$PROGRAMS/nats-server
	run decoder -test.run Session
	run event -test.run Session
	local not='^$'
	if [ "${version%%.*}" -lt 15 ]; then
		not+='|^TestRemovingATableThatItsSchemaPublishesIsNotDrift$' # a publication of a schema needs 15
		not+='|^TestARowFilterIsJudgedWhileItsTableIsLocked$' # so does a row filter
	fi
	if [ "${version%%.*}" -lt 14 ]; then
		not+='|^TestTwoPhaseSlotIsRefused$' # two_phase needs 14
	fi
	run slot -test.skip "$not"
	not='^$'
	if [ "${version%%.*}" -lt 14 ]; then
		not='^TestHeartbeatNeedsOnlyAPlainRoleAndAWritableServer$' # 13 does not send logical messages to the readers of a slot
	fi
	run internal/slotmonitor -test.skip "$not"
	run internal/operate/grants -test.run 'TestScriptAddsNewOutboxes|TestScriptNever|TestScriptNeeds|TestEveryProvider'
	if [ -e "$place/share/extension/postgis.control" ]; then
		run internal/operate/grants -test.run TestScriptAddsOnlyWhatIsMissing
		run internal/geo/lookup
		run docs -test.run TestFirstWeek
	fi
	run internal/pg/pgcatalog
	run internal/pg/slotlock
	run internal/pg/pgsession -test.run TestBalancer
	run internal/bridge/wal/tablecopy -test.run 'TestPartitionsCause|TestLockedTable|TestSourceWithoutOutboxes|TestPublicationsThatDisagree'
	run internal/bridge/wal/start -test.run 'LeavesAStartAlone|OrphanedHolder'
	run internal/accounting/unsent
	run test/versions -test.skip '^TestNATS'
	run test/writers
	run test/chaos -test.run TestTheCopyEqualsTheTable
	run_faults
}

# Skipped are the tests that configure a nats-server in their own process, mostly for the client library's ways to log in.
test_nats_server() {
	export NATS_SERVER_BIN=$place/nats-server
	if [[ $version == 2.11.* ]]; then # the oldest and the newest version cover the protocol
		run test/versions -test.run '^TestNATS'
		return
	fi
	local own='TestEveryWayToAuthenticate|TestCredentialsFileAuthenticates|TestContextProvidesServersAndCredentials'
	own+='|TestDomainAndInboxPrefixAreUsed|TestTLS|TestMissingPermissionIsReported|TestWithdrawnCredentialsAreReported'
	own+='|TestServerWithoutJetStreamIsRefusedWithAHint|TestSlowLoginIsRetried|TestLimitOfConnectionsIsRetried'
	own+='|TestConsumersAreCountedIfTheyMayNotBeListed|TestStreamThatAcknowledgesBeforeItWritesIsRefused'
	own+='|TestSubjectThatBeginsWithAWildcardNamesTheMissingKey|TestAStreamKeepsOnlyWhatItsConsumersAreKnownToWant'
	if [[ $version == 2.9.* ]]; then
		own+='|^TestMessagesAreFoundUnderTransformedSubjects$' # subject transforms need 2.10
		own+='|^TestLiftedLimitIsNoPurgeAndHidesNone$/^retention$' # so does a change of retention
		own+='|^TestNewConsumerIsAskedAgainUntilItIsReached$' # 2.9 does not answer a request to an unknown consumer
		own+='|^TestGrantsAreNotThoseOfTheLeafsLink$' # nor does it tell a user its permissions
	fi
	run publish -test.skip "$own"
	run internal/ordered -test.skip '^TestBusyAggregatesAreStoredInBatches$|^TestPartlyStoredBatchIsCompleted$|FromAnotherDomain' # batches need 2.14.6
	run test/versions -test.skip '^TestNATSRollback' # the store cannot go back that far
	run_faults
}

# reasons prints the tests that did not pass, each with its messages.
reasons() {
	awk '
		/^=== (RUN|CONT|NAME) / { test = $3 }
		/_test\.go:[0-9]+: / { messages[test] = messages[test] "\n" $0 }
		/^ *--- (FAIL|SKIP): / { print $0 messages[$3] }
		/^panic: |no tests to run/
	' "$log"
}

"test_${what//-/_}" >"$log" 2>&1

passed=$(grep -cE '^ *--- PASS' "$log" || true)
unseen=$(grep -cE '^ *--- SKIP|no tests to run' "$log" || true)
[ "$unseen" -eq 0 ] || status=1

outcome=ok
[ "$status" -eq 0 ] || outcome=FAILED
line=$(printf '%-11s %-8s %4d tests  %4d s  %s' "$what" "$version" "$passed" "$((SECONDS - start))" "$outcome")
if [ "$status" -ne 0 ]; then
	line+=$'\n'$(reasons)
	line+=$'\n'"the whole log is in $log"
fi
printf '%s\n' "$line"
exit "$status"
