# Tests every change. For a tag such as v0.2.0, it then drafts a release with the CLI's binaries.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  CARGO_INCREMENTAL: 0
  # Warnings are errors, so a new lint must not arrive with the runner's image.
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  # Together, these run the parts of .ci/run, and the quick ones of ./check release.
  linux:
    name: linux (${{ matrix.name }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: lints
            parts: fmt package deny scripts lint doc platforms
          - name: simulation
            parts: sim searches
          - name: other servers and libraries
            parts: matrix schedules drivers interop faults
          - name: suites
            parts: tests repo build futures examples api services redis failure cli models
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          # The interoperability tests build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: leasehold-test/interop/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal -c clippy -c rustfmt
      - name: Allow the user namespaces that the tests create
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ./check ${{ matrix.parts }}

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: ./check deny
      - run: target/tools/cargo-deny-*/bin/cargo-deny --locked check advisories

  minimum-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check both crates with their rust-version
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          cargo "+$version" check --locked --all-features -p leasehold -p leasehold-cli

  # The test kit needs Linux, so the other systems run only the smoke tests.
  smoke:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    env:
      LEASEHOLD_URL: redis://localhost:6379/
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - name: Start Redis
        if: runner.os == 'macOS'
        run: |
          brew install redis
          redis-server --bind 127.0.0.1 --save "" --daemonize yes
      - name: Start Memurai, a port of Redis to Windows
        if: runner.os == 'Windows'
        shell: pwsh
        run: |
          choco install memurai-developer --yes --no-progress
          Start-Service Memurai
      - run: cargo test --locked -p leasehold --test platform
      - name: Run a command under a lock
        if: runner.os == 'macOS'
        run: |
          cargo build --locked -p leasehold-cli
          cli=target/debug/leasehold
          for url in "$LEASEHOLD_URL" local:; do
            "$cli" run --url "$url" lock:smoke -- "$cli" status lock:smoke
            "$cli" run --url "$url" -n lock:smoke -- true
          done

  draft-release:
    if: github.ref_type == 'tag'
    needs: [linux, advisories, minimum-rust, smoke]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --draft --notes "See the [changelog]($changelog)."

  # The CLI does not support Windows. The Linux binaries link to the runner's glibc.
  binaries:
    needs: draft-release
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      # With --workspace, the binary would get the library's test features.
      - run: cargo build --profile dist --locked -p leasehold-cli
      - run: target/dist/leasehold run --url local:"$RUNNER_TEMP/locks" lock:smoke -- true
      - name: Pack the binary
        run: |
          name=leasehold-$GITHUB_REF_NAME-$(rustc --print host-tuple)
          mkdir "$name"
          cp target/dist/leasehold leasehold-cli/README.md LICENSE-* "$name"
          tar -czf "$name.tar.gz" "$name"
          shasum -a 256 "$name.tar.gz" >"$name.tar.gz.sha256"
      - name: Attach it to the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release upload "$GITHUB_REF_NAME" leasehold-*.tar.gz* --clobber
