#!/usr/bin/env bash
# Kafka Streams 4.4 with group.protocol=streams, on jangbu and on Kafka 4.4 (streams_groups/).
#
#   streams-groups.sh JANGBU                     the tests
#   streams-groups.sh JANGBU --bench [--json]    handover time and CPU per heartbeat; needs an optimised build
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
jangbu="$(realpath "${1:?usage: streams-groups.sh JANGBU [--bench [--json]]}")"
venv crash "$HERE/crash-requirements.txt"
kafka_jars
java_class streams Instance
export KAFKA_JARS KAFKA_CLIENTS_JAR="$KAFKA_JARS/kafka-clients-4.4.0.jar" STREAMS="$CLIENTS_DIR/streams"
module=streams_groups
[ "${2:-}" != --bench ] || module+=.bench
exec env -C "$HERE" "$CLIENTS_DIR/venv-crash/bin/python" -m "$module" "$jangbu" "${@:3}"
