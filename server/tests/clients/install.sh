#!/usr/bin/env bash
# Downloads and builds the clients ahead of the suites, so that `make test` can do it while cargo compiles.
# Each suite still installs what it needs when it is run alone.
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"

for name in librdkafka kafka-python aiokafka kaskade schemas; do venv "$name" "$HERE/$name/requirements.txt"; done
venv kafka-python-old "$HERE/kafka-python/requirements-old.txt"
venv crash "$HERE/crash-requirements.txt"
"$HERE/../../../scripts/install-deps" weed >/dev/null || echo "SeaweedFS is missing; the S3 suite will fail"
java_programs
toolbox
for name in streams spring connect; do jars "$name"; done
for name in kafkajs schemas; do node_modules "$name"; done
need_go
for module in franz-go go; do "$GO" -C "$HERE/$module" build ./...; done
