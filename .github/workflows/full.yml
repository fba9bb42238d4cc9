name: Full

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-latest
    timeout-minutes: 180 # with cold caches
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the contrib modules require earlier commits
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache: false # root would own its files
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: v2.11.2
          install-only: true
      - run: sudo git config --system safe.directory "$PWD"
      - run: sudo --preserve-env env "PATH=$PATH" make full # the test of the image needs root
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-and-fuzz-inputs
          path: |
            bin/check
            **/testdata/fuzz
