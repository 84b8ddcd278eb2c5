#!/usr/bin/env bash
# Usage: providers.sh JANGBU. Installs Azurite, and runs providers.py.
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
node_modules azurite
exec python3 "$HERE/providers.py" "$(realpath "${1:?usage: providers.sh JANGBU}")" "$CLIENTS_DIR/azurite/node_modules/.bin/azurite-blob"
