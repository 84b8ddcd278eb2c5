#!/usr/bin/env bash
# Runs cluster.py, or the named script of this directory, against a jangbu binary, with what it needs installed.
# Needs root or sudo, and loop devices. Ends with 'N passed, N failed'.
#
#   cluster.sh JANGBU [transfer|disk_faults|link_faults|space|damage|lost_records|mixed|upgrade|rollback|bank|streams|flink] [OPTION OF THE SCRIPT...]
set -u
source "$(dirname "$0")/env.sh"
JANGBU="$(realpath "${1:?usage: cluster.sh JANGBU [transfer|disk_faults|link_faults|space|damage|lost_records|mixed|upgrade|bank|streams|flink] [OPTION...]}")"
shift
CHECK=cluster
case "${1:-}" in transfer | disk_faults | link_faults | space | damage | lost_records | mixed | upgrade | rollback | bank | streams | flink) CHECK=$1 && shift ;; esac
SCRIPT=("$HERE/$CHECK.py")
case $CHECK in streams | flink) SCRIPT=("$HERE/exactly_once.py" "$CHECK") ;; esac
programs() {
  case $CHECK in
    bank) java_programs && need_go && "$GO" -C "$HERE/franz-go" build -o "$CLIENTS_DIR/franz-go-teller" ./teller ;;
    streams) java_class streams ExactlyOnce ;;
    flink) java_class flink FlinkJob ;;
  esac
}
OUT="$(mktemp)"
trap 'rm -f "$OUT"' EXIT
need python3 python3 && need ip iproute2 && need nft nftables && need nsenter util-linux && need mkfs.ext4 e2fsprogs &&
  need cc gcc libc6-dev && venv crash "$HERE/crash-requirements.txt" && programs || { echo "0 passed, 1 failed"; exit 1; }
suite_as_root "$CLIENTS_DIR/venv-crash/bin/python" "${SCRIPT[@]}" "$@" "$JANGBU" 2>"$CLIENTS_DIR/$CHECK.err" | tee "$OUT"
code=${PIPESTATUS[0]}
bad=$(grep -c '^FAIL ' "$OUT")
[ "$bad" = 0 ] && [ "$code" != 0 ] && bad=1 && echo "FAIL $CHECK: the harness exited with code $code"
[ "$bad" = 0 ] || tail -n 20 "$CLIENTS_DIR/$CHECK.err"
echo "$(grep -c '^ok ' "$OUT") passed, $bad failed"
[ "$bad" = 0 ]
