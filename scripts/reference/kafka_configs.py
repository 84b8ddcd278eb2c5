"""Topic, broker, group and subscription configs, from the `rows!` and `policies!` tables of config/kafka.

The node says which broker configs are dynamic and which reflect its settings.
"""

import json
import re
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any

from reference.inputs import MismatchError, http, source
from reference.markdown import code, page, prose, sentences, table

ROW = r'"(\S+)" (\w+) (_|"[^"]*") \((.*?)\) r[ow] "(.*?)"(?: => "(\S+)")?;'
POLICY = r'"(\S+)" (\w+) Accept::(?:Any|Only\(&\[(.*)\]\)), "(.*)";'
FATE = r'^    \((\w+)\("([^"]*)"\), "([^"]*)"\),$'
FATES = {
    "Setting": "Use the node setting `{}`.",
    "Config": "Use `{}`.",
    "Harmless": "Not needed: {}.",
    "Unsupported": "Not supported: {}.",
}


@dataclass(frozen=True)
class Config:
    """A table row. All fields but the names are Markdown."""

    name: str
    kind: str
    default: str
    allowed: str
    description: str
    synonym: str


def macro_lines(text: str, macro: str, pattern: str) -> list[tuple[str, ...]]:
    """Splits each line of the macro's invocations into the groups of the pattern."""
    bodies = "".join(re.findall(rf"= {macro}! \{{\n(.*?)^\}};", text, re.M | re.S))
    parsed = []
    for line in map(str.strip, bodies.splitlines()):
        if found := re.fullmatch(pattern, line):
            parsed.append(found.groups(""))
        elif line and not line.startswith("//"):
            raise MismatchError(f"cannot read this line of {macro}!: {line}")
    if not parsed:
        raise MismatchError(f"no {macro}! table found")
    return parsed


def allowed(bounds: str) -> str:
    if words := re.findall(r'"([^"]*)"', bounds):
        return code(*words)
    return "" if bounds == "replicas" else bounds.replace("min ", "at least ").replace(", ", " to ")


def declared(text: str) -> list[Config]:
    configs = []
    for name, kind, default, bounds, doc, synonym in sorted(macro_lines(text, "rows", ROW)):
        shown = {"_": "none", '""': "empty"}.get(default) or code(default.strip('"'))
        configs.append(Config(name, kind.lower(), shown, allowed(bounds), prose(doc.replace('\\"', '"')), synonym))
    return configs


def reported(resource: str, configs: list[Config]) -> dict[str, Any]:
    """The node's entries by name, which must be those declared."""
    entries = {entry["name"]: entry for entry in json.loads(http(f"/api/v1/{resource}/configs"))["configs"]}
    if differing := entries.keys() ^ {config.name for config in configs}:
        raise MismatchError(f"only the binary or only the source has {', '.join(sorted(differing))}")
    return entries


def section(title: str, introduction: str, configs: list[Config]) -> str:
    rows = [(code(it.name), it.kind, it.default, it.allowed, it.description, code(it.synonym)) for it in configs]
    header = ["Config", "Type", "Default", "Allowed", "Description", "Inherits from"]
    return f"## {title}\n\n{introduction}\n\n{table(header, rows)}"


def topic_sections() -> list[str]:
    text = source("base/src/config/kafka/topic.rs")
    configs = declared(text)
    http("/api/v1/topics", b'{"name": "reference"}')
    reported("topics/reference", configs)
    policies = {name: policy for name, *policy in macro_lines(text, "policies", POLICY)}
    effective: list[Config] = []
    ignored: list[Config] = []
    for config in configs:
        standing, only, reason = policies[config.name]
        description = sentences(config.description, f"In jangbu: {prose(reason)}")
        row = replace(config, allowed=allowed(only) or config.allowed, description=description)
        (effective if standing == "Acts" else ignored).append(row)
    return [
        section("Topic configs", "Without an override, a topic inherits the broker config on the right.", effective),
        section("Ignored topic configs", "A value other than the default causes a warning or is refused.", ignored),
    ]


def fate(name: str) -> str:
    """What the table of config/kafka/fate.rs says of a read-only config."""
    for kind, text, patterns in re.findall(FATE, source("base/src/config/kafka/fate.rs"), re.M):
        if any(fnmatchcase(name, pattern) for pattern in patterns.split()):
            return FATES[kind].format(text)
    raise MismatchError(f"{name} has no fate")


def broker_sections() -> list[str]:
    configs = declared(source("base/src/config/kafka/broker/*.rs"))
    node_id = json.loads(http("/api/v1/cluster"))["node_id"]
    entries = reported(f"brokers/{node_id}", configs)
    dynamic, static, other = [], [], []
    for config in configs:
        is_static = entries[config.name]["source"] == "static"
        if not entries[config.name]["read_only"]:
            dynamic.append(replace(config, default="a node setting") if is_static else config)
            continue
        explained = replace(config, allowed="", description=sentences(config.description, fate(config.name)))
        if is_static:
            static.append(replace(explained, default=""))
        else:
            other.append(explained)
    notes = "../configuration.md#broker-configs"
    return [
        section(
            "Dynamic broker configs",
            f"These can be changed at runtime. Some have [tighter bounds]({notes}). "
            "The default of a topic config has that config's effect, if any.",
            dynamic,
        ),
        section(
            "Static broker configs", "These are read-only, and reflect the [node settings](node-settings.md).", static
        ),
        section(
            "Other broker configs",
            "These are read-only. Each description gives the meaning in Kafka, and then what applies in jangbu.",
            other,
        ),
    ]


def render() -> str:
    groups, subscriptions = (
        declared(source(f"base/src/config/kafka/{name}.rs")) for name in ("group", "client_metrics")
    )
    return page(
        "Topic, group and broker configs",
        "the tables of the server's `config::kafka` module",
        "[Configuration](../configuration.md#changing-kafka-configs) explains how to change them.",
        *topic_sections(),
        section(
            "Group configs",
            "These apply to one group of the consumer protocol (KIP-848), within `group.consumer.min.*` and `max.*`.",
            groups,
        ),
        section("Subscription configs", "These select [client metrics](../metrics.md#client-metrics).", subscriptions),
        *broker_sections(),
    )
