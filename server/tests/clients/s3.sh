#!/usr/bin/env bash
# Usage: s3.sh JANGBU. Installs what s3.py needs, and runs it.
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
venv crash "$HERE/crash-requirements.txt"
exec "$CLIENTS_DIR/venv-crash/bin/python" "$HERE/s3.py" "$(realpath "${1:?usage: s3.sh JANGBU}")"
