#!/usr/bin/env bash
# The cluster check (cluster.py) against a jangbu binary, or that of a replica that is added (transfer.py), with what it needs installed.
# Needs root or sudo, and loop devices. Usage: cluster.sh JANGBU [transfer] [OPTION OF cluster.py or transfer.py...]. Ends with 'N passed, N failed'.
set -u
source "$(dirname "$0")/env.sh"
JANGBU="$(realpath "${1:?usage: cluster.sh JANGBU [transfer] [--rounds N] [--faults NAME,...]}")"
shift
CHECK=cluster
[ "${1:-}" = transfer ] && CHECK=transfer && shift
OUT="$(mktemp)"
trap 'rm -f "$OUT"' EXIT
need python3 python3 && need ip iproute2 && need nft nftables && need nsenter util-linux && need mkfs.ext4 e2fsprogs &&
  venv crash "$HERE/crash-requirements.txt" || { echo "0 passed, 1 failed"; exit 1; }
suite_as_root "$CLIENTS_DIR/venv-crash/bin/python" "$HERE/$CHECK.py" "$@" "$JANGBU" 2>"$CLIENTS_DIR/$CHECK.err" | tee "$OUT"
code=${PIPESTATUS[0]}
bad=$(grep -c '^FAIL ' "$OUT")
[ "$bad" = 0 ] && [ "$code" != 0 ] && bad=1 && echo "FAIL $CHECK: the harness exited with code $code"
[ "$bad" = 0 ] || tail -n 20 "$CLIENTS_DIR/$CHECK.err"
echo "$(grep -c '^ok ' "$OUT") passed, $bad failed"
[ "$bad" = 0 ]
