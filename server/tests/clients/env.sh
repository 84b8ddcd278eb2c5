# Where the suites keep what they install, and how they install it. Sourced, not run.
#
# Everything lands outside the checkout, in $CLIENTS_DIR; a second run finds it there and is fast.
# A tool that cannot be installed is a failure of the suite that needs it, never a skip.

CLIENTS_DIR="${JANGBU_CLIENTS_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/jangbu-clients}"
HERE="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
GO_WANTED=1.27
NODE_WANTED=26
JAVA_WANTED=25
MAVEN_WANTED=3.10
mkdir -p "$CLIENTS_DIR"
# Debian leaves nft and mkfs.ext4 out of an ordinary user's PATH.
PATH="$PATH:/usr/sbin:/sbin"

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# suite_as_root COMMAND...: runs a suite as root, with the user's tools, temporary directory and port counter (ports.py).
# The counter is created first and no bytecode is written, so that no file of the user ends up owned by root.
suite_as_root() {
  python3 "$HERE/ports.py" 0 >/dev/null &&
    as_root env PATH="$PATH" HOME="$HOME" TMPDIR="${TMPDIR:-/tmp}" JANGBU_CLIENTS_DIR="$CLIENTS_DIR" PYTHONDONTWRITEBYTECODE=1 "$@"
}

# locked FUNCTION ARGUMENT...: runs an installer in a subshell, one at a time, since suites run side by side. Calls may nest.
locked() {
  if [ -n "${CLIENTS_LOCKED:-}" ]; then "$@"; else (CLIENTS_LOCKED=1 && flock 9 && "$@") 9>>"$CLIENTS_DIR/install.lock"; fi
}

# packages NAME...: installs Debian packages; the lists are fetched only when that fails without them.
packages() {
  local install=(env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o DPkg::Lock::Timeout=300 --no-install-recommends "$@")
  as_root "${install[@]}" >&2 || { as_root apt-get update -qq >&2 && as_root "${install[@]}" >&2; }
}

# need COMMAND PACKAGE...: installs the Debian packages when the command is missing.
need() {
  local command=$1
  shift
  command -v "$command" >/dev/null && return
  packages "$@" && command -v "$command" >/dev/null
}

# need_version NAME WANTED COMMAND...: fails unless the first version that the command prints is at least WANTED.
need_version() {
  local name=$1 wanted=$2 output problem
  shift 2
  if ! command -v "$1" >/dev/null; then
    problem="$1 is not in PATH"
  elif ! output="$("$@")" || ! [[ $output =~ [0-9]+(\.[0-9]+)* ]]; then
    problem="'$*' reports no version"
  elif ! printf '%s\n' "$wanted" "${BASH_REMATCH[0]}" | sort -CV; then
    problem="$(command -v "$1") is version ${BASH_REMATCH[0]}"
  else
    return 0
  fi
  echo "error: $problem; put $name $wanted or newer into PATH and retry" >&2
  return 1
}

need_java() { need_version JDK "$JAVA_WANTED" java --version && need_version JDK "$JAVA_WANTED" javac --version; }

# venv_python ARGUMENT...: the Python of .python-version if it is in PATH, or else python3.
# It runs in the checkout, since pyenv selects the version by the working directory.
venv_python() { env -C "$HERE" "$(command -v "python$(<"$HERE/../../../.python-version")" || echo python3)" "$@"; }

# venv NAME REQUIREMENTS: a virtual environment of that Python, holding exactly the pinned requirements.
venv() { has_venv "$@" || locked install_venv "$@"; }
has_venv() {
  local home="$CLIENTS_DIR/venv-$1"
  cmp -s "$2" "$home/requirements.txt" && [ -x "$home/bin/python" ] &&
    [ -d "$home/lib/python$(venv_python -c 'import sysconfig; print(sysconfig.get_python_version())')" ]
}
install_venv() {
  local home="$CLIENTS_DIR/venv-$1"
  has_venv "$@" && return
  venv_python -c 'import ensurepip' 2>/dev/null || packages python3-venv || return 1
  rm -rf "$home"
  venv_python -m venv "$(realpath -ms "$home")" && "$home/bin/pip" install -q --disable-pip-version-check -r "$2" &&
    cp "$2" "$home/requirements.txt"
}

# need_go: the Go of PATH in $GO. It must not download another toolchain.
need_go() {
  export GOTOOLCHAIN=local GOFLAGS=-mod=readonly
  # shellcheck disable=SC2034 # The scripts that source this file use it.
  need_version Go "$GO_WANTED" go version && GO="$(command -v go)"
}

need_node() { need_version Node.js "$NODE_WANTED" node --version; }

# node_modules NAME: what server/tests/clients/NAME/package-lock.json pins, in $CLIENTS_DIR/NAME.
node_modules() {
  need_node && { cmp -s "$HERE/$1/package-lock.json" "$CLIENTS_DIR/$1/package-lock.json" || locked install_node_modules "$1"; }
}
install_node_modules() {
  local out="$CLIENTS_DIR/$1"
  cmp -s "$HERE/$1/package-lock.json" "$out/package-lock.json" && return
  rm -rf "$out"
  mkdir -p "$out/install" && cp "$HERE/$1"/package*.json "$out/install/" &&
    (cd "$out/install" && npm ci --silent --ignore-scripts --no-audit --no-fund >&2) && mv "$out"/install/* "$out/"
}

# copy_jars NAME DIRECTORY: copies the dependencies of NAME/pom.xml.
copy_jars() {
  need_version Maven "$MAVEN_WANTED" mvn -B -q --version &&
    mvn -q -B -f "$HERE/$1/pom.xml" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
      -DoutputDirectory="$2" </dev/null >&2
}

compile_java() { javac --release "$JAVA_WANTED" "$@"; }

# jars NAME: what server/tests/clients/NAME/pom.xml asks for, in $CLIENTS_DIR/NAME/jars, from Maven.
jars() { need_java && locked install_jars "$@"; }
install_jars() {
  local home="$CLIENTS_DIR/$1"
  cmp -s "$HERE/$1/pom.xml" "$home/pom.xml" && return
  rm -rf "$home"
  copy_jars "$1" "$home/jars" && cp "$HERE/$1/pom.xml" "$home/"
}

# java_class NAME CLASS: NAME/src/CLASS.java, compiled against `jars NAME` into $CLIENTS_DIR/NAME/classes.
java_class() { jars "$1" && compile_java -cp "$CLIENTS_DIR/$1/jars/*" -d "$CLIENTS_DIR/$1/classes" "$HERE/$1/src/$2.java"; }

# java_programs: the Java suite and the Java reader, compiled into $CLIENTS_DIR/java.
java_programs() { locked install_java_programs; }
install_java_programs() {
  need_java || return 1
  local out="$CLIENTS_DIR/java"
  if ! diff -qr "$HERE/java/src" "$out/src" >/dev/null || ! cmp -s "$HERE/java/pom.xml" "$out/pom.xml"; then
    rm -rf "$out"
    copy_jars java "$out/jars" || return 1
    compile_java -cp "$out/jars/*" -d "$out/classes" "$HERE"/java/src/*.java || return 1
    cp -r "$HERE/java/src" "$HERE/java/pom.xml" "$out/"
  fi
}

# kafka_jars: Apache Kafka 4.4.0 and its tools in $KAFKA_JARS, from Maven.
kafka_jars() {
  KAFKA_JARS="$CLIENTS_DIR/kafka-4.4.0"
  need_java && locked install_kafka_jars
}
install_kafka_jars() {
  cmp -s "$HERE/reference/pom.xml" "$KAFKA_JARS/pom.xml" && return
  rm -rf "$KAFKA_JARS"
  copy_jars reference "$KAFKA_JARS" && cp "$HERE/reference/pom.xml" "$KAFKA_JARS/"
}

# toolbox: Kafka's tools in one JVM (toolbox/Toolbox.java), compiled into $CLIENTS_DIR/toolbox; how to start it in ${TOOLBOX[@]}.
# A tool that takes longer than a minute or two has failed. The JVM's warnings about the codecs would mix with a tool's output.
toolbox() {
  local out="$CLIENTS_DIR/toolbox"
  kafka_jars && locked install_toolbox "$out" || return 1
  TOOLBOX=(java -Xmx400m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn
    --enable-native-access=ALL-UNNAMED --sun-misc-unsafe-memory-access=allow
    -cp "$out:$KAFKA_JARS/*" Toolbox 120 "$KAFKA_JARS/kafka-tools-4.4.0.jar")
}
install_toolbox() {
  cmp -s "$HERE/toolbox/Toolbox.java" "$1/Toolbox.java" && return
  rm -rf "$1"
  mkdir -p "$1" && compile_java -cp "$KAFKA_JARS/*" -d "$1" "$HERE/toolbox/Toolbox.java" && cp "$HERE/toolbox/Toolbox.java" "$1/"
}

# `JANGBU run "${FRESH_NODE[@]}" COMMAND...` gives a suite a node with default settings, in BOOTSTRAP and HTTP (HOST:PORT).
# shellcheck disable=SC2016,SC2034 # The inner shell expands these, and the scripts that source this file use the array.
FRESH_NODE=(--default-settings --strict -- env TARGET=jangbu "JANGBU_CLIENTS_DIR=$CLIENTS_DIR" sh -c
  'http="${SCHEMA_REGISTRY_URL#*//}"; BOOTSTRAP="$JANGBU_BROKERS" HTTP="${http%/*}" exec "$@"' sh)
