"""Stores Kafka's responses, one line for all consecutive versions of a case that agree on their common fields.

Fields that are 0 or false are omitted.
"""

import json
from pathlib import Path

PATH = Path(__file__).with_name("kafka-4.4.0.tsv")
HEADER = "# Written by `responses.sh --record`: API, case, versions, response of Apache Kafka 4.4.0.\n"


def agree(a, b):
    if not (isinstance(a, dict) and isinstance(b, dict)):
        return a == b
    same_elements = not any(key.startswith("[") for key in a.keys() ^ b.keys())
    return same_elements and all(agree(a[key], b[key]) for key in a.keys() & b.keys())


def union(a, b):
    return a | b | {key: union(a[key], b[key]) for key in a.keys() & b.keys()} if isinstance(a, dict) else a


def without_zeros(value):
    return {key: without_zeros(it) for key, it in value.items() if it != 0} if isinstance(value, dict) else value


def write(responses):
    rows = []
    for (api, case, version), response in sorted(responses.items()):
        first = version
        if rows and rows[-1][:3] == (api, case, version - 1) and agree(rows[-1][4], response):
            *_, first, earlier = rows.pop()
            response = union(earlier, response)
        rows.append((api, case, version, first, response))
    with PATH.open("w") as file:
        file.write(HEADER)
        for api, case, last, first, response in rows:
            text = json.dumps(without_zeros(response), separators=(",", ":"), sort_keys=True)
            file.write(f"{api}\t{case}\t{first}-{last}\t{text}\n")


def read():
    responses = {}
    for line in PATH.read_text().splitlines()[1:]:
        api, case, versions, text = line.split("\t")
        first, last = map(int, versions.split("-"))
        responses |= {(api, case, version): json.loads(text) for version in range(first, last + 1)}
    return responses
