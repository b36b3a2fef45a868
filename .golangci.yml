# golangci-lint v2. Enable only linters that are worth obeying everywhere. Mark an exception at its line with //nolint:name // reason.
version: "2"
run:
  timeout: 15m
  build-tags: [integration]
linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - durationcheck
    - errcheck
    - errorlint
    - exhaustive
    - fatcontext
    - gocheckcompilerdirectives
    - govet
    - ineffassign
    - lll
    - makezero
    - misspell
    - nolintlint
    - reassign
    - revive
    - sloglint
    - staticcheck
    - testableexamples
    - unused
    - usestdlibvars
  settings:
    errcheck:
      exclude-functions:
        - (net.Conn).Close
        - (net.Listener).Close
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    exhaustive:
      default-signifies-exhaustive: true
      ignore-types: '^(reflect\.Kind|syscall\.Errno)$'
    lll:
      line-length: 140
    errorlint:
      comparison: false # errno and io.EOF straight from the call that gave them are compared as they are
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unreachable-code
        - name: var-declaration
    sloglint:
      no-global: all
    staticcheck:
      # SA4000 takes two reads of a cursor for one expression; the ST ones are revive's.
      checks: [all, -SA4000, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
  exclusions:
    presets: [std-error-handling]
    rules:
      - path: _test\.go
        linters: [bodyclose, errcheck, errorlint, sloglint, usestdlibvars]
formatters:
  enable: [gofmt]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
