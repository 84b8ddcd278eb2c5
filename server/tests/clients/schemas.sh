#!/usr/bin/env bash
# The schema registry and enforcement under Confluent's serializers (schemas/), with what they need installed.
# Usage: schemas.sh JANGBU [PATTERN], which selects tests by name. Ends with 'N passed, N failed'.
set -u
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
jangbu="$(realpath "${1:?usage: schemas.sh JANGBU [PATTERN]}")"
shift
out="$(mktemp)"
trap 'rm -f "$out"' EXIT
export SERDE_SCRIPT="$CLIENTS_DIR/schemas/serde.mjs"
if ! { venv schemas "$HERE/schemas/requirements.txt" && node_modules schemas && cp "$HERE/schemas/serde.mjs" "$SERDE_SCRIPT"; }; then
  echo "FAIL schemas: cannot install the clients"
  echo "0 passed, 1 failed"
  exit 1
fi
env -C "$HERE" "$CLIENTS_DIR/venv-schemas/bin/python" -m schemas "$jangbu" "$@" 2>"$CLIENTS_DIR/schemas.err" | tee "$out"
code=${PIPESTATUS[0]}
bad=$(grep -c '^FAIL ' "$out")
[ "$bad" = 0 ] && [ "$code" != 0 ] && bad=1 && echo "FAIL schemas: the harness exited with code $code"
[ "$bad" = 0 ] || tail -n 40 "$CLIENTS_DIR/schemas.err"
echo "$(grep -c '^ok ' "$out") passed, $bad failed"
[ "$bad" = 0 ]
