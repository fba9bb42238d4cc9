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
    runs-on: ubuntu-24.04 # has nginx
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          check-latest: true
      - uses: ./.github/actions/peers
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
    runs-on: ubuntu-24.04 # has rustup
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests build earlier releases
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: ./.github/actions/peers
        with:
          all: ${{ startsWith(matrix.target, 'interop') }}
      - run: make ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        if: failure() && startsWith(matrix.target, 'fuzz')
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"

  sql-kill:
    runs-on: ubuntu-24.04
    container:
      image: golang:1.27-bookworm # the tests start the databases of Debian's packages
      options: --init # reaps the children of killed servers
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests build earlier releases
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: ./.github/actions/peers
      - run: git config --system safe.directory '*' # the checkout belongs to the runner's user
      - shell: bash
        run: |
          source .ci/install
          install_databases
          make sql-kill
