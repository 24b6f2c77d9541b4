version: "2"

linters:
  default: standard
  enable:
    - errorlint
    - forbidigo
    - gosec
    - misspell
    - nolintlint
    - revive
  settings:
    errcheck:
      exclude-functions:
        - syscall.Close
        - golang.org/x/sys/unix.Close
    forbidigo:
      forbid:
        - pattern: ^t\.Skip(f|Now)?$
          msg: use prereq.Missing, which fails the test in CI
    gosec:
      excludes:
        - G101 # Matches names of configuration fields and Secret keys.
        - G104 # Duplicates errcheck.
        - G115 # Matches every conversion of user IDs, file descriptors and key versions.
        - G204 # Subprocesses run without a shell, with arguments from the administrator.
        - G304 # The administrator supplies the file paths.
        - G404 # math/rand is used only for jitter.
    misspell:
      locale: US
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
          arguments: [disableStutteringCheck]
        - name: package-comments
        - name: receiver-naming
    staticcheck:
      # The QF checks are editor refactorings, and revive checks the comments.
      checks: [all, -QF*, -ST1000, -ST1003, -ST1020, -ST1021, -ST1022]
  exclusions:
    presets:
      - std-error-handling
    rules:
      - path: (_test\.go$|^test/|^hack/|^internal/testutil/|/canarytest/)
        linters: [gosec]
      # Tests compare errors by identity, and ignore the results of stopping servers and processes.
      - path: _test\.go$
        linters: [errcheck, errorlint]
      - path: ^internal/testutil/prereq/
        linters: [forbidigo]

formatters:
  enable:
    - gofmt

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
