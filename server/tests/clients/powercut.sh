#!/usr/bin/env bash
# The power cuts (powercut.py) against a jangbu binary, with what they need installed. Needs root or sudo, loop devices and FUSE.
# Usage: powercut.sh JANGBU [OPTION OF powercut.py...]. Ends with 'N passed, N failed'.
set -u
source "$(dirname "$0")/env.sh"
JANGBU="$(realpath "${1:?usage: powercut.sh JANGBU [--compacted|--reclaim|--embedded] [--memory SIZE] [--cuts N] [--minutes M] [--drop-one] [--skip-sync payloads|wal]}")"
shift
OUT="$(mktemp)"
trap 'rm -f "$OUT"' EXIT
{ [ -e /usr/include/fuse3/fuse.h ] || packages libfuse3-dev; } &&
  need mkfs.ext4 e2fsprogs && need mount mount && need unshare util-linux && need python3 python3 && venv crash "$HERE/crash-requirements.txt" ||
  { echo "0 passed, 1 failed"; exit 1; }
# With mounts of its own: whoever else enters a namespace meanwhile, as services do, would keep the disk mounted over a cut.
suite_as_root unshare --mount "$CLIENTS_DIR/venv-crash/bin/python" "$HERE/powercut.py" "$@" "$JANGBU" \
  2>"$CLIENTS_DIR/powercut.err" | tee "$OUT"
code=${PIPESTATUS[0]}
bad=$(grep -c '^FAIL ' "$OUT")
[ "$bad" = 0 ] && [ "$code" != 0 ] && bad=1 && echo "FAIL power-cuts: the harness exited with code $code"
[ "$bad" = 0 ] || tail -n 20 "$CLIENTS_DIR/powercut.err"
echo "$(grep -c '^ok ' "$OUT") passed, $bad failed"
[ "$bad" = 0 ]
