# Few rules, each against one kind of mistake. Rules about the whole import graph are tests in internal/arch.
version: "2"

run:
  timeout: 30m # with an empty cache, it compiles every module first
  build-tags: [release, upgrade, record, gis, large, nocgo, natspy, orms, mutants]

formatters:
  enable:
    - gofumpt

linters:
  default: none
  enable:
    - bodyclose        # an HTTP answer left open
    - containedctx     # a context that is stored
    - errcheck         # an error that is dropped
    - errorlint        # an error compared or asserted past its wrapping
    - gochecknoinits   # work before main that cannot fail, be ordered or be tested
    - govet
    - ineffassign
    - misspell
    - nilerr           # an error found and nil returned
    - nolintlint       # an exception without its reason
    - rowserrcheck     # rows that ended by an error
    - sloglint         # a message or key that is not fixed, a global logger
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usestdlibvars
  settings:
    errcheck:
      check-type-assertions: true
    nolintlint:
      require-explanation: true
      require-specific: true
    sloglint:
      no-global: all
      static-msg: true
      key-naming-case: snake
    staticcheck:
      checks: ["all", "-ST1000", "-QF*"]
  exclusions:
    presets:
      - std-error-handling # Close, Flush, Remove, printing
    rules:
      - path: _test\.go
        linters: [bodyclose, errcheck, misspell, unparam] # a test waits for the outcome, not for each answer

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
