#!/usr/bin/env bash
# Builds a release into dist/: archives, Debian and RPM packages, a container image, the chart, the alert rules, the dashboard, an SBOM, and
# checksums. IMAGE names the image, without a tag. The version is the one that Go derives from the git tag.
# Run it with `make release`, which installs the compilers and builds the console's page before.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
rm -rf dist
mkdir dist
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

say() { printf 'release: %s\n' "$*"; }
nfpm() { go run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0 "$@"; }
cyclonedx_gomod() { go run github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0 "$@"; }

# pack FOLDER [TEST OF find]: writes a tar archive that depends only on the files' content and modes.
pack() {
	(cd "$1" && find . -mindepth 1 "${@:2}" -printf '%P\n' | LC_ALL=C sort |
		tar -c --no-recursion --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -T -)
}

# The programs are static, so they run on every distribution.
declare -A compiler=([amd64]=x86_64-linux-gnu-gcc [arm64]=aarch64-linux-gnu-gcc)
for arch in amd64 arm64; do
	say "program for $arch"
	CGO_ENABLED=1 GOOS=linux GOARCH=$arch CC=${compiler[$arch]} go build -buildvcs=true -trimpath -tags netgo,osusergo \
		-ldflags '-s -w -linkmode external -extldflags -static' -o "$work/$arch/bin/tidegate" ./cmd/tidegate
done
program=$work/$(go env GOHOSTARCH)/bin/tidegate
version=$("$program" --version)
version=${version#tidegate v}
if [[ $version != [0-9]* ]]; then
	say "Go found no version in git ($version): build in a clone, not in a worktree or an export" >&2
	exit 1
fi

say "man pages, completions, licences"
share=$work/share
mkdir -p "$share"/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,doc/tidegate}
go test -count=1 -run ManPage ./cmd/tidegate -man "$share/man/man1"
gzip -9n "$share"/man/man1/*
install -D -m 644 -t "$share/tidegate" docs/tidegate.schema.json
"$program" completion bash >"$share/bash-completion/completions/tidegate"
"$program" completion zsh >"$share/zsh/site-functions/_tidegate"
"$program" completion fish >"$share/fish/vendor_completions.d/tidegate.fish"
{
	cat LICENSE
	printf '\n\nThe program contains the following modules.\n'
	go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/tidegate | sort -u | while read -r module dir; do
		printf '\n\n=== %s\n\n' "$module"
		cat "$dir"/LICEN[CS]E* "$dir"/NOTICE* 2>/dev/null || true
	done
	printf '\n\n=== Go\n\n'
	cat "$(go env GOROOT)/LICENSE"
} >"$share/doc/tidegate/copyright"

# An archive has the files of a package, and is unpacked into /usr/local.
for arch in amd64 arm64; do
	say "archive and packages for $arch"
	root=$work/$arch
	cp -r "$share" "$root/"
	install -m 755 -t "$root/bin" deploy/packages/tidegate-exec
	install -D -m 644 -t "$root/lib/systemd/system" deploy/systemd/*
	pack "$root" -type f | gzip -9n >"dist/tidegate_${version}_linux_$arch.tar.gz"
	for packager in deb rpm; do
		ROOT=$root ARCH=$arch VERSION=$version nfpm package --config deploy/packages/nfpm.yaml --packager $packager --target dist/
	done
done

# These programs are cross-compiled without a C compiler, so they lack H3. They are not notarized.
for arch in amd64 arm64; do
	say "archive for macOS on $arch"
	root=$work/darwin-$arch
	CGO_ENABLED=0 GOOS=darwin GOARCH=$arch go build -buildvcs=true -trimpath -ldflags '-s -w' -o "$root/bin/tidegate" ./cmd/tidegate
	cp -r "$share" "$root/"
	pack "$root" -type f | gzip -9n >"dist/tidegate_${version}_darwin_$arch.tar.gz"
done

say "image"
image=$work/image
reference=${IMAGE:-tidegate}:${version//+/_}
mkdir -p "$image/blobs/sha256"
# blob TYPE [FIELDS]: stores the input in the image and prints the JSON that refers to it.
blob() {
	local sum
	cat >"$work/blob"
	sum=$(sha256sum "$work/blob" | cut -d ' ' -f 1)
	printf '{"mediaType": "application/vnd.oci.image.%s", "digest": "sha256:%s", "size": %d%s}' "$1" "$sum" "$(stat -c %s "$work/blob")" "${2:-}"
	mv "$work/blob" "$image/blobs/sha256/$sum"
}
platforms=()
for arch in amd64 arm64; do
	install -D "$work/$arch/bin/tidegate" "$work/layer/usr/local/bin/tidegate"
	install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$work/layer/etc/ssl/certs/ca-certificates.crt"
	install -d -m 1777 "$work/layer/tmp"
	pack "$work/layer" >"$work/layer.tar"
	layer=$(gzip -9n <"$work/layer.tar" | blob layer.v1.tar+gzip)
	config=$(jq --arg arch $arch --arg layer "sha256:$(sha256sum "$work/layer.tar" | cut -d ' ' -f 1)" \
		'{os: "linux", architecture: $arch, config: ., created: (env.SOURCE_DATE_EPOCH | tonumber | todate),
			rootfs: {type: "layers", diff_ids: [$layer]}}' deploy/packages/image.json | blob config.v1+json)
	# Docker's classic image store reads only this list, and has one platform for each tag.
	jq -n --argjson config "$config" --argjson layer "$layer" --arg tag "$reference-$arch" 'def file: "blobs/" + (.digest | sub(":"; "/"));
		{Config: ($config | file), Layers: [$layer | file], RepoTags: [$tag | rtrimstr("-amd64")]}' >>"$work/docker.json"
	manifest='{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": %s, "layers": [%s]}'
	platforms+=("$(printf "$manifest" "$config" "$layer" |
		blob manifest.v1+json ", \"platform\": {\"os\": \"linux\", \"architecture\": \"$arch\"}")")
done
index='{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [%s]}'
both=$(printf "$index" "${platforms[0]}, ${platforms[1]}" | blob index.v1+json ", \"annotations\": {\"org.opencontainers.image.ref.name\": \"$version\",
	\"io.containerd.image.name\": \"${IMAGE:-docker.io/library/tidegate}:${reference##*:}\"}")
printf "$index" "$both" >"$image/index.json"
printf '{"imageLayoutVersion": "1.0.0"}' >"$image/oci-layout"
jq -s . "$work/docker.json" >"$image/manifest.json"
pack "$image" >"dist/tidegate_${version}_image.tar"

say "chart, rules and dashboard"
mkdir "$work/chart"
cp -rL deploy/helm "$work/chart/tidegate"
sed -i "s|^version: .*|version: $version\nappVersion: \"$version\"|" "$work/chart/tidegate/Chart.yaml"
sed -i "s|^  repository: .*|  repository: ${reference%:*}|" "$work/chart/tidegate/values.yaml"
pack "$work/chart" -type f | gzip -9n >"dist/tidegate-$version.tgz"
cp deploy/prometheus/tidegate.rules.yml "dist/tidegate_${version}_rules.yml"
cp deploy/grafana/tidegate.json "dist/tidegate_${version}_dashboard.json"

say "SBOM and checksums"
cyclonedx_gomod app -json -licenses -main cmd/tidegate -output "$work/program.json"
jq --slurpfile page internal/operate/console/page/package-lock.json '.components += [$page[0].packages | to_entries[]
	| select(.key | test("node_modules/(?!.*esbuild)")) | (.key | sub(".*node_modules/"; "")) as $name | "pkg:npm/\($name)@\(.value.version)" as $purl
	| {type: "library", "bom-ref": $purl, name: $name, version: .value.version, purl: $purl, licenses: [{license: {id: .value.license}}]}]' \
	"$work/program.json" >"dist/tidegate_${version}_sbom.cdx.json"
(cd dist && sha256sum -- * >SHA256SUMS)
(cd dist && ls -lh)
