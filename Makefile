# The targets that build and check. The folder make has those of the tests and benchmarks, and `make help` lists all.
# Every target that needs PostgreSQL, PostGIS or a C compiler depends on servers.

LINT := bin/tools/golangci-lint
PROMTOOL := bin/tools/promtool bin/tools/prometheus
PAGE := internal/operate/console/page

# The linter caches findings by content, with absolute paths. A cache that checkouts share applies the nolint
# comments of another checkout, or none if that one is gone.
export GOLANGCI_LINT_CACHE := $(CURDIR)/bin/tools/lint-cache

.DEFAULT_GOAL := help
.PHONY: help setup servers demo demo-picture build page site site-view release lint fmt clean

help: ## show this list
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# It fails only without what `make test` needs.
setup: servers ## install what go test ./... needs and is missing: a C compiler, PostgreSQL, PostGIS, PgBouncer, promtool, psycopg (Debian, Ubuntu)
	@scripts/promtool.sh || echo 'setup: without Prometheus, make test works, but the tests of the alert rules fail' >&2
	@scripts/setup.sh tests || echo 'setup: without Node.js and psycopg, make test works, but the tests of the examples and recipes fail' >&2

servers:
	@scripts/setup.sh

demo: ## watch tidegate get through failures, on throwaway servers (SOURCE=poll RATE=50); DURATION=20s prints every event instead
	@scripts/setup.sh demo
	@if scripts/setup.sh page 2>/dev/null; then $(MAKE) --no-print-directory --silent page; fi
	go build -o bin/tidegate ./cmd/tidegate
	bin/tidegate demo $(if $(DURATION),--duration $(DURATION),--story) $(if $(RATE),--rate $(RATE)) $(if $(SOURCE),--source $(SOURCE))

demo-picture: build ## retake the README's picture, from a run of the demo
	@scripts/setup.sh demo
	go run ./internal/testkit/demopicture bin/tidegate docs/images/demo.svg

build: page ## build bin/tidegate, with the page of its console
	go build -o bin/tidegate ./cmd/tidegate

# `go build ./cmd/tidegate` needs no Node.js. It includes the page if it is there.
page: $(PAGE)/dist/index.html ## build the page of the console (needs Node.js)

$(PAGE)/dist/index.html: $(PAGE)/node_modules/.package-lock.json $(shell find $(PAGE) \( -name node_modules -o -name dist \) -prune -o -type f -print)
	cd $(PAGE) && node build.mjs

%/node_modules/.package-lock.json: %/package-lock.json
	@scripts/setup.sh page
	cd $* && npm ci --no-audit --no-fund

site: site/node_modules/.package-lock.json ## build the manual as a static site into bin/site, and check its links
	cd site && node_modules/.bin/vitepress build

# `vitepress preview` would listen on every interface.
site-view: site ## build that site, and serve it on this machine (PORT=4173)
	cd site && node_modules/.bin/vite preview --outDir ../bin/site --host 127.0.0.1 $(if $(PORT),--port $(PORT))

release: page ## build archives, packages, an image, the chart and an SBOM into dist/ (Debian, Ubuntu)
	@scripts/setup.sh release
	scripts/release.sh

MODULES := . examples/application test/chart test/console test/goapi test/producers/watermill test/tools
# With less garbage collection, the linter and the compilers that it starts are faster.
RUN_LINT = GOGC=400 GOMEMLIMIT=4GiB $(CURDIR)/$(LINT) run --allow-parallel-runners

define lint_module
cd $(1) && go mod tidy -diff && $(RUN_LINT) ./...

endef

lint: servers $(LINT) $(PAGE)/node_modules/.package-lock.json site/node_modules/.package-lock.json ## check the format, the lint rules and go.mod of every module
	@scripts/setup.sh lint
	shellcheck .ci/run bench/stages deploy/packages/tidegate-exec scripts/part.sh scripts/repeat.sh scripts/test-compose.sh scripts/tmpdir.sh test/upgrade/build.sh
	cd examples/typescript && npm ci --no-audit --no-fund && npm run lint
	cd examples/drizzle && npm ci --no-audit --no-fund && npx tsc && ../typescript/node_modules/.bin/biome lint --error-on-warnings *.ts
	cd $(PAGE) && PATH="$(CURDIR)/examples/typescript/node_modules/.bin:$$PATH" && tsc && biome lint --error-on-warnings src/*.ts src/*.tsx
	cd site && PATH="$(CURDIR)/examples/typescript/node_modules/.bin:$$PATH" && tsc && biome lint --error-on-warnings .vitepress/*.ts .vitepress/theme
	cd examples/python && ../../bin/tools/ruff check && ../../bin/tools/ruff format --diff && /usr/bin/python3 -m mypy .
	$(foreach module,$(MODULES),$(call lint_module,$(module)))
	@# These files are hidden by the build tags of the lines above. Code that only cgo needs is not unused.
	CGO_ENABLED=0 $(RUN_LINT) --tests=false --disable unused ./area ./internal/geometry ./outbox
	$(RUN_LINT) --build-tags race ./internal/process/rawio
	$(RUN_LINT) ./internal/testkit/race.go

fmt: $(LINT) ## format the code
	$(LINT) fmt ./...

clean: ## remove what was built
	rm -rf bin dist coverage.out $(PAGE)/node_modules site/node_modules
	find $(PAGE)/dist -type f ! -name README.txt -delete

$(LINT): scripts/golangci-lint.sh
	@scripts/golangci-lint.sh

$(PROMTOOL): scripts/promtool.sh
	@scripts/promtool.sh

include make/test.mk make/suites.mk make/bench.mk
