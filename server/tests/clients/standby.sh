#!/usr/bin/env bash
# An application on two linked clusters, through incidents that a seed chooses (standby/).
#
#   standby.sh JANGBU [--seed N] [--steps N | --minutes N] [--nodes 3] [--incidents NAME,...]
#   standby.sh JANGBU --released OLD_JANGBU [--nodes 3]    a link that the release stored, through an upgrade
set -euo pipefail
# shellcheck source=server/tests/clients/env.sh
source "$(dirname "$0")/env.sh"
venv crash "$HERE/crash-requirements.txt"
PYTHONPATH="$HERE" exec "$CLIENTS_DIR/venv-crash/bin/python" -m standby "$@"
