# A tag vVERSION pushes the image and drafts a release, if all tests pass. A manual run builds everything and publishes nothing.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
      # jemalloc aborts on a kernel with larger pages than it was built for, and arm64 kernels use up to 64 KiB.
      AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE: 16
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        if: github.event_name == 'push'
        run: test "$GITHUB_REF_NAME" = "v$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)"
      - name: Install Rust
        run: |
          version="$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"
          rustup toolchain install "$version" --profile minimal --component llvm-tools
          rustup default "$version"
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # Ubuntu 22.04 has glibc 2.35, so the binary also runs on Debian 12, the base of the image.
      - name: Build in a container
        run: |
          docker run --rm --volume "$PWD:/jangbu" --volume "$(rustc --print sysroot):/rust:ro" --workdir /jangbu \
            --env PATH=/rust/bin:/usr/sbin:/usr/bin --env AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE \
            ubuntu:22.04 sh -c 'scripts/install-deps build && make build-profiled'
          sudo chown -R "$USER" target
      - run: scripts/release target/release/jangbu dist
      - name: Test the package and the CPU baseline
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq qemu-user
          scripts/test-deb target/release/jangbu
          scripts/test-cpu target/release/jangbu
      - name: Build the image around the same binary
        run: |
          dpkg-deb --extract dist/*.deb "$RUNNER_TEMP/build"
          docker buildx build --load --file packaging/Containerfile --build-context "build=$RUNNER_TEMP/build" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" --tag jangbu .
          docker save --output "image-$ARCHITECTURE.tar" jangbu
      - name: Run the image as a cluster
        run: |
          docker compose --file packaging/compose.yaml up --wait --wait-timeout 120
          echo hello | target/release/jangbu produce greetings
          test "$(target/release/jangbu consume greetings --from-beginning)" = hello
          docker compose --file packaging/compose.yaml down --volumes
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.architecture }}
          path: |
            dist
            image-*.tar
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - name: Push the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture.tar"
            docker tag jangbu "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Draft the release
        working-directory: dist
        run: |
          sha256sum -- *.deb *.tar.gz >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ./*
