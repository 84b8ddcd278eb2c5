"""The keys of a node's TOML file: the fields of `Config`, each with its variable and any flag."""

import re
from collections.abc import Iterator

from reference.commands import Command
from reference.inputs import MismatchError, source
from reference.markdown import code, page, prose, table


def fields(text: str, struct: str) -> Iterator[tuple[str, str]]:
    """Yields the name and doc comment of each field that serde reads."""
    body = re.search(rf"^pub struct {struct} \{{\n(.*?)^\}}", text, re.M | re.S)
    if not body or re.search(r"#\[serde\([^\]]*\b(rename|flatten)\b", body[1]):
        raise MismatchError(f"cannot read the keys of struct {struct}")
    for above, name in re.findall(r"(.*?)^    (?:pub\S* )?(\w+): [^\n]*,\n", body[1], re.M | re.S):
        if "#[serde(skip)]" not in above:
            yield name, " ".join(re.findall(r"/// (.*)", above))


def bounds(text: str) -> dict[str, str]:
    """The bounds that calls of `check(is_valid, "key", &value, "bounds")` state, by key."""
    return dict(re.findall(r'"(\w+)",\s+&[\w.()]+,\s+"([^"]+)",?\s*\)', text))


def render(serve: Command) -> str:
    text = source("base/src/config.rs") + source("base/src/config/**/*.rs")
    docs = dict(fields(text, "Config"))
    allowed = bounds(text)
    flags = {re.findall(r"--[\w-]+", flag.usage)[0]: flag for flag in serve.flags()}
    with_flag, file_only = [], []
    for key, doc in docs.items():
        spelled = "--" + key.replace("_", "-")
        name = spelled if spelled in flags else re.sub(r"-(ms|bytes)$", "", spelled)
        if flag := flags.get(name):
            names = code(name, flag.variable)
            with_flag.append((code(key), names, flag.default, allowed.get(key, ""), flag.description))
        else:
            meaning, *default = re.split(r"(?<=\.) Default:? ", prose(doc), maxsplit=1)
            variable = code(f"JANGBU_{key.upper()}")
            file_only.append((code(key), variable, "".join(default).rstrip("."), allowed.get(key, ""), meaning))
    return page(
        "Node settings",
        "the server's `Config` struct and `jangbu serve --help`",
        "These are the keys of the file that `jangbu serve --config` reads. "
        "Each also has the variable `JANGBU_<KEY>`. "
        "A switch is `false` by default. [Configuration](../configuration.md#node-settings) explains precedence and units.",
        "## Keys with a flag",
        table(["Key", "Flag and variable", "Default", "Allowed", "Description"], with_flag),
        "## Keys without a flag",
        table(["Key", "Variable", "Default", "Allowed", "Description"], file_only),
    )
