#!/usr/bin/env bash
# Puts two programs into bin/tools: promtool, which checks and tests the alert rules, and the server prometheus, which runs the queries of
# the dashboard. They are those on the PATH, or else those from Debian's package prometheus, which is unpacked but not installed.
# Does nothing if they are there already, and may run any number of times.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/as_root.sh

say() { printf 'promtool: %s\n' "$*"; }

offered() { apt-cache show prometheus >/dev/null 2>&1; }

# As root, apt downloads as another user by default, who could not write here.
fetch() { (cd "$1" && apt-get download --quiet=2 -o APT::Sandbox::User=root prometheus); }

works() { [ -x "$1" ] && "$1" --version >/dev/null 2>&1; }

mkdir -p bin/tools
missing=()
for name in promtool prometheus; do
	target=bin/tools/$name
	if works "$target"; then
		say "nothing to do: $target"
		touch -h "$target"
	elif command -v "$name" >/dev/null; then
		ln -sf "$(command -v "$name")" "$target"
		say "linked $(command -v "$name")"
	else
		missing+=("$name")
	fi
done
if [ ${#missing[@]} -eq 0 ]; then
	exit 0
fi
if ! command -v apt-get >/dev/null; then
	say "install Prometheus, so that these programs are on the PATH: ${missing[*]}; then run this again" >&2
	exit 1
fi

work=$(mktemp -d bin/tools/promtool.XXXXXX)
trap 'rm -rf "$work"' EXIT
if ! offered || ! fetch "$work" 2>/dev/null; then # the package lists are missing or outdated
	say "reading the package lists"
	as_root apt-get update --quiet=2
	fetch "$work"
fi
dpkg-deb -x "$work"/prometheus_*.deb "$work/unpacked"
for name in "${missing[@]}"; do
	target=bin/tools/$name
	mv -f "$work/unpacked/usr/bin/$name" "$target"
	touch "$target"
	works "$target" || { rm "$target"; say "the package's $name does not run here" >&2; exit 1; }
	say "done: $target, $("$target" --version 2>&1 | head -n 1 | cut -d ' ' -f 3)"
done
