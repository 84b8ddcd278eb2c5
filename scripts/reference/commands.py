"""Every command and flag, from the `--help` of the binary."""

import re
import subprocess
from dataclasses import dataclass, field

from reference.inputs import MismatchError
from reference.markdown import code, page, prose, sentences, table

# clap indents a positional argument or a short flag by two spaces, and a long flag by six.
ARGUMENT = r"(?:  [<\[]|  -\w| {6}--\w)"


@dataclass(frozen=True)
class Flag:
    """A flag or positional argument. `default` and `description` are Markdown."""

    usage: str
    variable: str
    default: str
    description: str


@dataclass
class Command:
    """One `--help`: `sections` has the flags under each heading, and `notes` is the text after them."""

    about: str
    usage: str
    subcommands: list[str] = field(default_factory=list)
    sections: dict[str, list[Flag]] = field(default_factory=dict)
    notes: str = ""

    def flags(self) -> list[Flag]:
        return [flag for section in self.sections.values() for flag in section]


def parse_flag(entry: str) -> Flag:
    usage, text = re.split(r"  |\n", entry.strip() + "\n", maxsplit=1)
    tag = r"\[(env|default|possible values): ((?:[^\[\]]|\[[^\]]*\])*)\]"
    tags = dict(re.findall(tag, text))
    text, _, values = re.sub(tag, "", text).partition("Possible values:")
    listed = code(*tags.get("possible values", "").split(", "))
    lines = [sentences(prose(text), listed and f"One of {listed}")]
    lines += [f"`{name}`{prose(meaning)}" for name, meaning in re.findall(r"^ +- ([^:\n]+)(.*)", values, re.M)]
    return Flag(usage, tags.get("env", "").rstrip("="), prose(tags.get("default", "")), "<br>".join(lines))


def parse(text: str) -> Command:
    about, _, rest = text.partition("Usage: ")
    usage, _, rest = rest.partition("\n\n")
    command = Command(prose(about), usage)
    for block in re.split(r"^(?=\S)", rest, flags=re.M):
        heading, _, body = block.partition(":\n")
        if heading == "Commands":
            command.subcommands = [name for name in re.findall(r"^  (\S+)", body, re.M) if name != "help"]
        elif re.match(ARGUMENT, body) and not command.notes:
            entries = re.split(f"^(?={ARGUMENT})", body, flags=re.M)[1:]
            command.sections[heading] = [parse_flag(entry) for entry in entries if "-h, --help" not in entry]
        else:
            command.notes += block
    if "Options" not in command.sections:
        raise MismatchError(f"no options found in the help of `{usage}`")
    return command


def read_tree(jangbu: str, name: str) -> dict[str, Command]:
    """Reads a command and all commands below it."""
    # The help shows the program's name and the values of environment variables.
    text = subprocess.check_output([*name.split(), "--help"], executable=jangbu, env={}, encoding="utf-8")
    tree = {name: parse(text)}
    for subcommand in tree[name].subcommands:
        tree |= read_tree(jangbu, f"{name} {subcommand}")
    return tree


def flag_table(flags: list[Flag]) -> str:
    rows = [(code(flag.usage), code(flag.variable), flag.default, flag.description) for flag in flags]
    return table(["Argument", "Variable", "Default", "Description"], rows)


def link(name: str) -> str:
    return f"[`{name}`](#{name.replace(' ', '-')})"


def render(tree: dict[str, Command]) -> str:
    """Lists the global flags and the connection flags once, and all others under their command."""
    global_flags = tree["jangbu"].flags()
    shared = [flag for flag in tree["jangbu top"].flags() if flag in tree["jangbu topic list"].flags()]
    connection = [flag for flag in shared if flag not in global_flags]
    blocks = [
        "[Command line](../cli.md) explains named clusters and credentials. Every command takes `--json` and `--help`."
    ]
    for name, command in tree.items():
        connects = set(connection) <= set(command.flags())
        omitted = (global_flags if name != "jangbu" else []) + (connection if connects else [])
        children = [f"{name} {subcommand}" for subcommand in command.subcommands]
        blocks += [
            f"{'#' * max(2, len(name.split()))} {name}",
            sentences(command.about, "Takes the [connection flags](#connection-flags)" if connects else ""),
            f"```text\n{command.usage}\n```",
            table(["Command", "Purpose"], [(link(child), tree[child].about.split(". ")[0]) for child in children]),
            flag_table([flag for flag in command.flags() if flag not in omitted]),
            command.notes and f"```text\n{command.notes.rstrip()}\n```",
        ]
    return page("Commands and flags", "`jangbu --help`", *blocks, "## Connection flags", flag_table(connection))
