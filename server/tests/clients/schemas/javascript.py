"""Confluent's JavaScript serializers, in a child process that runs serde.mjs."""

import json
import os
import select
import subprocess
from typing import Any


class JavaScript:
    def __init__(self) -> None:
        # schemas.sh puts the script next to its node_modules.
        command = ["node", os.environ["SERDE_SCRIPT"]]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, operation: str, **arguments: Any) -> Any:
        print(json.dumps({"operation": operation, **arguments}), file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], 90)[0], f"timed out: {operation} in JavaScript"
        line = self.process.stdout.readline()
        assert line, "the JavaScript process exited"
        response = json.loads(line)
        assert "error" not in response, f"{operation} in JavaScript: {response['error']}"
        return response["result"]

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
