name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/full.yml

  release:
    needs: full
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    env:
      VERSION: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the contrib modules require earlier commits
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x # the programs get the latest fixes of the standard library
          check-latest: true
          cache: false
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: v2.11.2
          install-only: true

      - run: make dist dist-test

      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Publish the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/rmqbroker
          # The Dockerfile runs nothing, so the other architecture needs no emulator.
          for arch in amd64 arm64; do
            GOARCH=$arch DOCKER_DEFAULT_PLATFORM=linux/$arch make image IMAGE="$image:$VERSION-$arch"
            docker push "$image:$VERSION-$arch"
          done
          tags=(--tag "$image:$VERSION")
          if [[ $VERSION != *-* ]]; then tags+=(--tag "$image:latest"); fi
          docker buildx imagetools create "${tags[@]}" "$image:$VERSION-amd64" "$image:$VERSION-arm64"

      - name: Publish the archives
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          flags=(--verify-tag --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$VERSION/CHANGELOG.md).")
          if [[ $VERSION == *-* ]]; then flags+=(--prerelease); fi
          gh release create "$VERSION" "${flags[@]}" dist/*.tar.gz dist/*.zip dist/checksums.txt
