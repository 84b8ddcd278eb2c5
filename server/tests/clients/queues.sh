#!/usr/bin/env bash
# Share groups under the Java, librdkafka and franz-go share consumers (queues/). Ends with 'N passed, N failed'.
#
#   queues.sh JANGBU [PATTERN]   compares outcomes with those recorded on Kafka 4.4, and tests failover
#   queues.sh --record           starts Kafka and rewrites the recording
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
: "${1:?usage: queues.sh JANGBU [PATTERN] | --record}"
WORKERS="$(mktemp -d)"
trap 'rm -rf "$WORKERS"' EXIT
venv crash "$HERE/crash-requirements.txt"
kafka_jars
need_go
compile_java -cp "$KAFKA_JARS/kafka-clients-4.4.0.jar" -d "$WORKERS" "$HERE/queues/Worker.java"
"$GO" -C "$HERE/franz-go" build -o "$WORKERS/worker" ./worker
limits=(group.share.max.record.lock.duration.ms=120000 group.share.min.record.lock.duration.ms=1000 group.share.min.heartbeat.interval.ms=500)
export WORKERS KAFKA_JARS LIMITS="${limits[*]}"
scripts="$HERE/../../../scripts"
suite=(env -C "$HERE" "$CLIENTS_DIR/venv-crash/bin/python" -m queues)
if [ "$1" = --record ]; then
  command=("$scripts/with-kafka" "${limits[@]}" log.cleaner.backoff.ms=500 offsets.topic.num.partitions=1
    transaction.state.log.num.partitions=1 share.coordinator.state.topic.num.partitions=1 "${suite[@]}" --record)
else
  jangbu="$(realpath "$1")"
  command=("$jangbu" run "${FRESH_NODE[@]}" "${suite[@]}" "$jangbu" "${2:-}")
fi
"${command[@]}" 2>"$CLIENTS_DIR/queues.err" || { tail -n 80 "$CLIENTS_DIR/queues.err" >&2; exit 1; }
