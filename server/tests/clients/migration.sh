#!/usr/bin/env bash
# Runs the commands of docs/guides/migration.md from a secured Kafka (migration_guide/), with what they need installed.
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
jangbu="$(realpath "${1:?usage: migration.sh JANGBU}")"
need openssl openssl
need_java
venv crash "$HERE/crash-requirements.txt"
exec env -C "$HERE" "$CLIENTS_DIR/venv-crash/bin/python" -m migration_guide "$jangbu"
