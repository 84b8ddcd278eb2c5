"""NATS JetStream, built from its Go module on first use."""

from pathlib import Path

from brokers.sides import Server, Side
from host.tools import shell

VERSION = "v2.15.2"
INSTALL = """
export GOBIN="$CLIENTS_DIR/nats-$1"
[ -x "$GOBIN/nats-server" ] || { need_go && "$GO" install "github.com/nats-io/nats-server/v2@$1"; } >&2 || exit
echo "$GOBIN/nats-server"
"""


class Nats(Server):
    def __init__(self, name: str, directory: str, setting: str = "") -> None:
        super().__init__(name, directory)
        self.setting = setting

    def command(self) -> list[str]:
        config = Path(self.directory, "nats.conf")
        jetstream = f'store_dir: "{self.directory}/data"\n{self.setting}'
        config.write_text(f'listen: "{self.address}"\njetstream {{ {jetstream} }}\n')
        return [shell(INSTALL, VERSION), "--config", str(config)]


def speaks_kafka(side: Side) -> bool:
    return not isinstance(side, Nats)
