name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    container:
      image: golang:1.27-bookworm # the tests start the databases of Debian's packages
      options: --init # reaps the children of killed servers
    timeout-minutes: 90 # with cold caches
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the contrib modules and "make compat" need earlier commits
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: ./.github/actions/peers
      - run: git config --system safe.directory '*' # the checkout belongs to the runner's user
      - run: bash .ci/run

  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: macos-latest, go: 1.27.x }
          - { os: windows-latest, go: 1.27.x }
          - { os: ubuntu-24.04, go: stable }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - run: git config --global core.autocrlf false # tests compare files byte by byte
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: ${{ matrix.go }}
          check-latest: true
      - run: go test ./...
      - run: go test -tags slow ./internal/broker/... ./cmd/... # files and signals differ between systems

  # The stages test the image with Podman, but a release builds it with Docker, for two architectures.
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          check-latest: true
      - run: |
          for arch in amd64 arm64; do
            GOARCH=$arch DOCKER_DEFAULT_PLATFORM=linux/$arch make image IMAGE="rmqbroker:$arch"
          done
          docker run --rm rmqbroker:amd64 -h

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x # as for releases; go.mod names the oldest, which lacks later fixes
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: make vuln
