name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      # The exact version, because a newer clippy adds lints.
      - name: Install Rust
        run: |
          version="$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
          rustup default "$version"
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Install GCC
        run: |
          sudo add-apt-repository --yes ppa:ubuntu-toolchain-r/test
          sudo apt-get install -y -qq g++-16
          for name in cc gcc; do sudo ln -s /usr/bin/gcc-16 "/usr/local/bin/$name"; done
          for name in c++ g++; do sudo ln -s /usr/bin/g++-16 "/usr/local/bin/$name"; done
      - name: Put the runner's conda on PATH, for the prebuilt RocksDB and tools
        run: echo "$CONDA/condabin" >> "$GITHUB_PATH"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/jangbu
            ~/.cache/jangbu-ci
            ~/.cache/jangbu-clients
            ~/.cache/jangbu-tools
            ~/.cargo/registry
          key: ${{ runner.os }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/cpu.toml') }}
          restore-keys: ${{ runner.os }}-
      - run: .ci/run
      - run: scripts/check-deps advisories
