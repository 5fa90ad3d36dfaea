#!/usr/bin/env bash
# Prints the folder for the temporary files of tests: TMPDIR if it is set, or else /dev/shm if that has 6 GiB free and may hold programs.
# The tests create and delete hundreds of clusters and stores, and none has to survive a crash of the machine.
set -euo pipefail

if [ -z "${TMPDIR:-}" ] && read -r free options < <(findmnt --noheadings --bytes --first-only --direction backward --output AVAIL,OPTIONS /dev/shm 2>/dev/null) &&
	[ "$free" -ge $((6 << 30)) ] && [[ $options != *noexec* ]]; then
	TMPDIR=/dev/shm
fi
printf '%s\n' "${TMPDIR:-/tmp}"
