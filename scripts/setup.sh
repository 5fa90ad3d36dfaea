#!/usr/bin/env bash
# Installs everything but Go and Node.js that is needed to build and test: a C compiler, PostgreSQL, its PostGIS extension, PgBouncer, nginx, Python and systemd-analyze. Prints
# what it does, does nothing if everything is there, and may run any number of times. `setup.sh tests` also installs psycopg, `setup.sh examples` that and Python's ORMs,
# `setup.sh console` Chromium, `setup.sh gis` ogr2ogr, `setup.sh patroni` Patroni, and `setup.sh lint` ShellCheck, psycopg, mypy and ruff.
# `setup.sh demo` installs only the compiler, PostgreSQL and PostGIS, and `setup.sh release` only what builds a release.
# `setup.sh page` only checks Node.js, which builds the console's page and the site.
set -euo pipefail
source "$(dirname "$0")/as_root.sh"
source "$(dirname "$0")/conda.sh"

say() { printf 'setup: %s\n' "$*"; }

# Prints the directory of PostgreSQL's programs: POSTGRES_BIN, or else the newest installed version.
postgres_bin() {
	local dir
	while read -r dir; do
		if [ -x "$dir/initdb" ] && [ -x "$dir/postgres" ]; then
			printf '%s\n' "$dir"
			return
		fi
	done < <(places)
}

places() {
	if [ -n "${POSTGRES_BIN:-}" ]; then
		printf '%s\n' "$POSTGRES_BIN"
		return
	fi
	ls -d /usr/lib/postgresql/*/bin /usr/pgsql-*/bin /opt/homebrew/opt/postgresql@*/bin /usr/local/opt/postgresql@*/bin \
		/Applications/Postgres.app/Contents/Versions/*/bin /usr/local/pgsql/bin 2>/dev/null | sort -rV
	if command -v initdb >/dev/null; then
		dirname "$(command -v initdb)"
	fi
}

has_postgis() {
	local share
	share=$("$1/pg_config" --sharedir 2>/dev/null) && [ -e "$share/extension/postgis.control" ]
}

# Prints the major version that the distribution's package "postgresql" installs.
offered_version() {
	apt-cache depends postgresql 2>/dev/null | sed -n 's/.*Depends: postgresql-\([0-9][0-9]*\)$/\1/p' | head -n 1
}

# Debian creates and starts a cluster on port 5432 when it installs a server. Only the programs are needed here.
without_default_cluster() {
	local conf=/etc/postgresql-common/createcluster.d/tidegate-setup.conf
	trap "as_root rm -f $conf" EXIT
	as_root mkdir -p "${conf%/*}"
	echo 'create_main_cluster = false' | as_root tee "$conf" >/dev/null
	"$@"
}

install_packages() {
	say "installing $*"
	without_default_cluster as_root env DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "$@"
}

explain_missing() {
	say "missing: ${missing[*]}" >&2
	if [[ ! ${missing[*]} =~ compiler|Post|PgBouncer|nginx ]]; then
		say "install that with your package manager, and run this again. Python's packages must be visible to /usr/bin/python3" >&2
		exit 1
	fi
	case "$(uname -s)" in
	Darwin) say "run: xcode-select --install; brew install postgresql@17 postgis${pooler:+ pgbouncer nginx}" >&2 ;;
	*) say "install a C compiler, PostgreSQL 13 or newer (server), PostGIS 3.3 or newer${pooler:+, PgBouncer, nginx and Python 3} with your package manager" >&2 ;;
	esac
	say "where PostgreSQL is in an unusual place, set POSTGRES_BIN to the folder of initdb and postgres" >&2
	exit 1
}

# The packages of Debian and Ubuntu are too old.
need_node() {
	local major
	major=$(node --print 'parseInt(process.versions.node)' 2>/dev/null) || major=0
	if [ "$major" -lt 26 ] || ! command -v npm >/dev/null; then
		say "Node.js 26 or later is missing: install it with npm, from https://nodejs.org/en/download, and run this again" >&2
		exit 1
	fi
}

need_python() { /usr/bin/python3 -c "import $1" 2>/dev/null || missing+=("$1"); }

# Debian has no package of ruff. This puts it into bin/tools: from conda-forge, or else the one on the PATH.
install_ruff() {
	local tools work
	tools=$(dirname "$0")/../bin/tools
	[ ! -x "$tools/ruff" ] || return 0
	mkdir -p "$tools"
	work=$(mktemp -d)
	if conda_install "$work/conda" --no-deps ruff=0.16.9; then
		cp "$work/conda/bin/ruff" "$tools/"
	elif command -v ruff >/dev/null; then
		ln -sf "$(command -v ruff)" "$tools/"
	fi
	rm -rf "$work"
	[ -x "$tools/ruff" ] || { say "ruff is missing: install it (pipx install ruff), or micromamba, and run this again" >&2; exit 1; }
}

# Debian's Django and SQLAlchemy are too old for examples/python/README.md. This puts those of conda-forge into bin/python, with a Python of their own.
install_orms() {
	local target packages=(python=3.13 django=5.2 libgdal-core psycopg sqlalchemy=2.0 alembic=1.18)
	target=$(cd "$(dirname "$0")/.." && pwd)/bin/python
	[ "$(cat "$target/installed" 2>/dev/null)" != "${packages[*]}" ] || return 0
	say "installing ${packages[*]}"
	rm -rf "$target"
	if ! conda_install "$target" "${packages[@]}"; then
		say "Django and SQLAlchemy are missing. They come from conda-forge, and need micromamba, mamba or conda" >&2
		exit 1
	fi
	echo "${packages[*]}" >"$target/installed"
}

missing=()
if [ "${1:-}" = page ]; then
	need_node
	exit
fi
if [ "${1:-}" = release ]; then
	! type x86_64-linux-gnu-gcc aarch64-linux-gnu-gcc jq >/dev/null 2>&1 || exit 0
	say "missing: C compilers for amd64 and arm64, or jq"
	as_root apt-get update --quiet=2
	install_packages gcc libc6-dev gcc-aarch64-linux-gnu libc6-dev-arm64-cross jq
	exit
fi
command -v cc >/dev/null || command -v gcc >/dev/null || missing+=(compiler)
bin=$(postgres_bin)
if [ -z "$bin" ]; then
	missing+=(PostgreSQL PostGIS)
elif ! has_postgis "$bin"; then
	missing+=(PostGIS)
fi

pooler=
if [ "${1:-}" != demo ]; then
	pooler=pgbouncer
	command -v pgbouncer >/dev/null || [ -x /usr/sbin/pgbouncer ] || missing+=(PgBouncer)
	command -v nginx >/dev/null || [ -x /usr/sbin/nginx ] || missing+=(nginx)
	command -v python3 >/dev/null || missing+=(Python)
	# Only one test needs it. Systems without apt-get may not have it at all.
	! command -v apt-get >/dev/null || command -v systemd-analyze >/dev/null || missing+=(systemd)
fi
if [ "${1:-}" = tests ] || [ "${1:-}" = examples ]; then
	need_node
	need_python psycopg
fi
if [ "${1:-}" = examples ]; then
	install_orms
fi
if [ "${1:-}" = console ]; then
	[ -n "${CHROMIUM:-}" ] || command -v chromium >/dev/null || missing+=(Chromium)
fi
if [ "${1:-}" = lint ]; then
	need_node
	command -v shellcheck >/dev/null || missing+=(ShellCheck)
	need_python psycopg
	need_python mypy
	install_ruff
fi
if [ "${1:-}" = patroni ]; then
	command -v patroni_raft_controller >/dev/null || missing+=(Patroni)
fi
if [ "${1:-}" = gis ]; then
	command -v ogr2ogr >/dev/null || missing+=(GDAL)
fi

if [ "${#missing[@]}" -eq 0 ]; then
	say "found C compiler, ${pooler:+PgBouncer, nginx, }PostgreSQL and PostGIS in $bin"
	exit 0
fi
if ! command -v apt-get >/dev/null || [ -n "${POSTGRES_BIN:-}" ]; then
	explain_missing
fi

say "missing: ${missing[*]}"
say "reading the package lists"
as_root apt-get update --quiet=2
packages=()
for what in "${missing[@]}"; do
	case $what in
	compiler) packages+=(gcc libc6-dev) ;;
	PgBouncer) packages+=(pgbouncer) ;;
	nginx) packages+=(nginx-light) ;;
	Python) packages+=(python3) ;;
	systemd) packages+=(systemd) ;;
	psycopg | mypy) packages+=("python3-$what") ;;
	Chromium) packages+=(chromium) ;;
	ShellCheck) packages+=(shellcheck) ;;
	Patroni) packages+=(patroni python3-pysyncobj) ;;
	GDAL) packages+=(gdal-bin) ;;
	PostgreSQL) packages+=("postgresql-$(offered_version)") ;;
	PostGIS)
		version=$(basename "$(dirname "${bin:-/x/$(offered_version)/bin}")")
		packages+=("postgresql-$version-postgis-3")
		;;
	esac
done
install_packages "${packages[@]}"
if [[ " ${missing[*]} " == *" nginx "* ]] && [ -d /run/systemd/system ]; then
	as_root systemctl disable --now nginx # Debian has started it on port 80. Only the program is needed here.
fi

bin=$(postgres_bin)
if [ -z "$bin" ] || ! has_postgis "$bin"; then
	say "PostgreSQL or PostGIS is still missing after the installation" >&2
	exit 1
fi
say "done: PostgreSQL and PostGIS in $bin"
