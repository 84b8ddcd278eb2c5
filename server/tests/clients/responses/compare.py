"""Finds the fields in which responses differ, and checks them against the intended differences."""

import json
import re
from collections import defaultdict

from .codec import within

ABSENT = "<absent>"


def differing(kafka, jangbu, path=""):
    """Yields the path and both values as JSON. Kafka's response may be a recorded one (see recording.py)."""
    kafka, jangbu = ({} if it == [] else it for it in (kafka, jangbu))
    if isinstance(kafka, dict) and isinstance(jangbu, dict):
        for key in sorted(kafka.keys() | jangbu.keys()):
            if key.startswith("["):
                yield from differing(kafka.get(key, ABSENT), jangbu.get(key, ABSENT), path + key)
            elif key in jangbu:
                yield from differing(kafka.get(key, 0), jangbu[key], f"{path}.{key}".lstrip("."))
    elif kafka != jangbu:
        yield path, *(json.dumps([] if it == {} else 0 if it is False else it) for it in (kafka, jangbu))


def explains(entry, version, found):
    matches = (re.fullmatch(entry[name], text) for name, text in found.items() if name in entry)
    return within(entry.get("versions", "0+"), version) and all(matches)


def compare(kafka, jangbu, intended):
    """Returns the unintended differences by API, and the entries of `intended` that explain nothing."""
    versions, unused = defaultdict(list), list(intended)
    for key in sorted(kafka.keys() | jangbu.keys()):
        api, case, version = key
        if key not in kafka or key not in jangbu:
            versions[api, case, "only one side has this case; run responses.sh --record"].append(version)
            continue
        for field, theirs, ours in differing(kafka[key], jangbu[key]):
            found = dict(api=api, case=case, field=field, kafka=theirs, jangbu=ours)
            entry = next((entry for entry in intended if explains(entry, version, found)), None)
            if entry is None:
                versions[api, case, f"{field}: Kafka {theirs[:200]}, jangbu {ours[:200]}"].append(version)
            elif entry in unused:
                unused.remove(entry)
    problems = defaultdict(list)
    for (api, case, text), numbers in versions.items():
        problems[api].append(f"{case} (v{','.join(map(str, numbers))}) {text}")
    return problems, unused
