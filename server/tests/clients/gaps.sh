#!/usr/bin/env bash
# Usage: gaps.sh JANGBU. Installs what gaps.py needs, and runs it.
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
venv crash "$HERE/crash-requirements.txt"
kafka_jars
exec "$CLIENTS_DIR/venv-crash/bin/python" "$HERE/gaps.py" "$(realpath "${1:?usage: gaps.sh JANGBU}")" "$KAFKA_JARS"
