# Links a prebuilt RocksDB instead of compiling the bundled one. Sourced after rust.sh, not run.
# shellcheck shell=sh
#
# The library is conda-forge's build of the version in Cargo.lock, installed with micromamba, mamba or conda into
# the user's cache. If none of them can install it, or it does not load, cargo compiles the bundled source.
# JANGBU_ROCKSDB=bundled always compiles it. A ROCKSDB_LIB_DIR that is already set is used as it is.
# With the prebuilt library, the system's static jemalloc replaces the bundled one too, if it is installed.
#
# Such a binary needs the library in that cache and computes CRC32C in software, so releases and benchmarks do not source this file.

# rocksdb_loads PREFIX: whether a program linked against the library there starts.
rocksdb_loads() {
  [ -e "$1/lib/librocksdb.so" ] || return 1
  # A file of its own: a probe that fails because another one runs would reinstall the library under running tests.
  rocksdb_probe="$(mktemp "$1/probe.XXXXXX")" || return 1
  echo 'void *rocksdb_options_create(void); int main(void) { return !rocksdb_options_create(); }' |
    cc -x c - -o "$rocksdb_probe" -L"$1/lib" -lrocksdb -Wl,-rpath,"$1/lib" 2>/dev/null && "$rocksdb_probe"
  rocksdb_status=$?
  rm -f "$rocksdb_probe"
  return "$rocksdb_status"
}

# rocksdb_install PREFIX VERSION
rocksdb_install() {
  for rocksdb_installer in micromamba mamba conda; do
    command -v "$rocksdb_installer" >/dev/null 2>&1 || continue
    echo "installing RocksDB $2 from conda-forge with $rocksdb_installer"
    rm -rf "$1"
    timeout 600 "$rocksdb_installer" create --yes --quiet --prefix "$1" --override-channels --channel conda-forge \
      "rocksdb=$2" >/dev/null && rocksdb_loads "$1" && return
  done
  return 1
}

if [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ "${JANGBU_ROCKSDB:-}" != bundled ]; then
  rocksdb_version="$(sed -n '/^name = "librocksdb-sys"$/{n;s/^version = ".*+\(.*\)"$/\1/p;}' Cargo.lock)"
  rocksdb_prefix="${XDG_CACHE_HOME:-$HOME/.cache}/jangbu/rocksdb-$rocksdb_version"
  if rocksdb_loads "$rocksdb_prefix" || rocksdb_install "$rocksdb_prefix" "$rocksdb_version"; then
    export ROCKSDB_LIB_DIR="$rocksdb_prefix/lib"
    # A run path, not LD_LIBRARY_PATH, which would give conda's libstdc++ and zlib to every program the tests start.
    # Cargo appends this variable to the flags in .cargo/config.toml, but ignores both if RUSTFLAGS is set.
    if [ -n "${RUSTFLAGS:-}" ]; then
      rocksdb_flags=RUSTFLAGS
    else
      rocksdb_flags="CARGO_TARGET_$(rustc --print host-tuple | tr 'a-z-' 'A-Z_')_RUSTFLAGS"
    fi
    export "$rocksdb_flags=$(printenv "$rocksdb_flags" || true) -C link-arg=-Wl,-rpath,$ROCKSDB_LIB_DIR"
    export RUSTDOCFLAGS="${RUSTDOCFLAGS:-} -C link-arg=-Wl,-rpath,$ROCKSDB_LIB_DIR"
    rocksdb_jemalloc="$(cc -print-file-name=libjemalloc_pic.a)"
    if [ -e "$rocksdb_jemalloc" ]; then
      # Its directory joins the linker's search path, where the system's other libraries must not hide bundled ones.
      export JEMALLOC_OVERRIDE="$rocksdb_prefix/jemalloc/libjemalloc_pic.a"
      [ -e "$JEMALLOC_OVERRIDE" ] || install -D -m 644 "$rocksdb_jemalloc" "$JEMALLOC_OVERRIDE"
    fi
    # In a shared target directory, each switch between the two builds would compile RocksDB again.
    export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}/prebuilt-rocksdb"
  else
    echo "no prebuilt RocksDB $rocksdb_version is available; compiling the bundled one (15 to 50 minutes on two cores)"
    echo "  hint: with micromamba, mamba or conda in PATH, conda-forge's build is used instead"
  fi
fi
