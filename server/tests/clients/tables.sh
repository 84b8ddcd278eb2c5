#!/usr/bin/env bash
# Iceberg tables under real readers (tables/). PATTERN selects tests by name.
#
#   tables.sh JANGBU [PATTERN]            PyIceberg and DuckDB, with tables in directories
#   tables.sh JANGBU --spark [PATTERN]    also Spark and its maintenance, with tables in Iceberg's own REST catalog
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
jangbu="$(realpath "${1:?usage: tables.sh JANGBU [--spark] [PATTERN]}")"
shift
venv tables "$HERE/tables/requirements.txt"
if [ "${1:-}" = --spark ]; then
  java_class tables/spark-sql SparkSql
  java_class tables/rest-catalog RestCatalog
  set -- --spark "$CLIENTS_DIR/tables" "${@:2}"
fi
exec env -C "$HERE" "$CLIENTS_DIR/venv-tables/bin/python" -m tables "$jangbu" "$@"
