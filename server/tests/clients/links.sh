#!/usr/bin/env bash
# Cluster links with Kafka 4.4 as their source (links/).
#
#   links.sh JANGBU                     the tests
#   links.sh JANGBU --bench [--json]    the comparison with MirrorMaker 2; needs an optimised build
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
jangbu="$(realpath "${1:?usage: links.sh JANGBU [--bench [--json]]}")"
venv crash "$HERE/crash-requirements.txt"
kafka_jars
export KAFKA_CLIENTS_JAR="$KAFKA_JARS/kafka-clients-4.4.0.jar"
python=(env -C "$HERE" "$CLIENTS_DIR/venv-crash/bin/python")
[ "${2:-}" = --bench ] || exec "${python[@]}" -m links "$jangbu"
jars links
exec "${python[@]}" -m links.bench "$jangbu" "$CLIENTS_DIR/links/jars" "${@:3}"
