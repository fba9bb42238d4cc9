name: Weekly

# What "make full" only samples.

on:
  schedule:
    - cron: "17 4 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  table:
    strategy:
      fail-fast: false
      matrix:
        site:
          - plain-5.5.0
          - plain-5.3.3
          - plain-4.9.7
          - grpc-5.5.0
          - grpc-5.3.3
          - acl-4.9.7
          - acl-5.3.3
          - acl-5.5.0
          - local-5.5.0
          - nginx-5.5.0
          - faults-5.5.0
          - controller-5.3.3
          - acting-5.3.3
    runs-on: ubuntu-latest # has a JDK, Maven and nginx
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: make deployments SITE=${{ matrix.site }} INTEROPFLAGS=-all

  long:
    strategy:
      fail-fast: false
      matrix:
        target:
          - interop INTEROPFLAGS=-all
          - releases RELEASES=4.9.7,5.3.3
          - race
          - fuzz FUZZTIME=1m
          - model
          - chaos
          - crash
          - sql-kill
    runs-on: ubuntu-latest # also has Python, Node.js and Rust
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests build earlier releases
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - if: matrix.target == 'sql-kill'
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends postgresql pgbouncer mariadb-server
      - run: make ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        if: failure() && startsWith(matrix.target, 'fuzz')
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
