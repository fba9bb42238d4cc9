name: Full

# "make full", with a job for each stage. A release depends on all of them.

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.plan.outputs.stages }}
      seed: ${{ steps.plan.outputs.seed }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: plan
        name: Read .ci/stages
        run: |
          source .ci/stages
          stages=$(for stage in "${full_stages[@]}"; do
            # The pins are only updated for a release, so they would fail the run of most nights.
            if [[ $stage == pins && $GITHUB_EVENT_NAME == schedule ]]; then
              continue
            fi
            # The tests start the databases of Debian's packages. Other stages run on the runner itself.
            image=
            if [[ $(declare -f "stage_$stage") == *install_databases* ]]; then
              image=golang:1.27-bookworm
            fi
            printf '{"stage":"%s","image":"%s"}\n' "$stage" "$image"
          done | paste -s -d , -)
          echo "stages=[$stages]" >>"$GITHUB_OUTPUT"
          # A job that is run again keeps its seed.
          echo "seed=$((GITHUB_RUN_ID % 1000000000))" >>"$GITHUB_OUTPUT"

  stage:
    name: ${{ matrix.stage }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.plan.outputs.stages) }}
    runs-on: ubuntu-24.04 # has rustup and Chromium
    container:
      image: ${{ matrix.image }} # empty: no container
      options: --init # reaps the children of killed servers
    timeout-minutes: 90 # with cold caches
    env:
      SEED: ${{ needs.plan.outputs.seed }}
      STAGE: ${{ matrix.stage }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the contrib modules and "make compat" need earlier commits
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false # root would own its files
      - uses: ./.github/actions/peers
        with:
          all: ${{ matrix.stage == 'peers' }}
      # The stages take these programs from micromamba, which the runner lacks.
      - if: matrix.stage == 'static'
        run: go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      - if: matrix.stage == 'package'
        run: |
          plugin=$(docker info --format '{{range .ClientInfo.Plugins}}{{if eq .Name "compose"}}{{.Path}}{{end}}{{end}}')
          sudo ln --symbolic --force "$plugin" /usr/local/bin/docker-compose
          docker-compose version
      - if: matrix.stage == 'package'
        uses: goreleaser/goreleaser-action@v6
        with:
          version: v2.11.2
          install-only: true
      - name: Run the stage as root # to install packages, and to test the image
        run: |
          as_root=()
          if [ "$EUID" != 0 ]; then
            as_root=(sudo --preserve-env env "PATH=$PATH")
          fi
          "${as_root[@]}" git config --system safe.directory '*'
          "${as_root[@]}" .ci/run "$STAGE"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-and-fuzz-inputs-${{ matrix.stage }}-${{ github.run_attempt }}
          path: |
            bin/check
            **/testdata/fuzz
