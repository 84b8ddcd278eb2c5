"""Lints every Python, shell and Go file that scripts/lint-exempt.txt does not list, and the GitHub workflows.

Files are found by extension or shebang, whether git tracks them or not. scripts/lint installs the tools and starts this.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

EXEMPT = Path("scripts/lint-exempt.txt")
SUFFIXES = {".py": "python", ".pyi": "python", ".sh": "shell", ".bash": "shell", ".go": "go"}
SHEBANGS = {rb"#!.*\bpython": "python", rb"#!.*\b(ba|da)?sh\b": "shell"}


def language(path: Path) -> str | None:
    if path.suffix in SUFFIXES:
        return SUFFIXES[path.suffix]
    with path.open("rb") as file:
        first = file.readline(200)
    return next((name for pattern, name in SHEBANGS.items() if re.match(pattern, first)), None)


def sources() -> dict[Path, str]:
    """Returns the language of each Python, shell and Go file that git does not ignore."""
    listing = subprocess.check_output(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True
    )
    paths = sorted(Path(name) for name in listing.split("\0"))
    return {path: found for path in paths if path.is_file() and (found := language(path))}


def is_test(path: Path) -> bool:
    return "tests" in path.parts or path.name.startswith("test_")


def commands(files: dict[Path, str]) -> Iterator[tuple[str, list[str]]]:
    """Yields the name and command of each linter run that these files need."""
    python, shell, go = ([path for path in files if files[path] == name] for name in ("python", "shell", "go"))
    if python:
        yield "ruff check", ["ruff", "check", "--no-cache", *map(str, python)]
        yield "ruff format", ["ruff", "format", "--no-cache", "--diff", *map(str, python)]
    typed = [path for path in python if not is_test(path)]
    # One run per directory: scripts in different directories may have the same module name.
    for directory in sorted({path.parent for path in typed}):
        names = [str(path) for path in typed if path.parent == directory]
        yield f"mypy {directory}", ["mypy", "--strict", "--scripts-are-modules", "--follow-imports=silent", *names]
    if shell:
        yield "shellcheck", ["shellcheck", "--external-sources", *map(str, shell)]
    for directory in sorted({path.parent for path in go}):
        yield f"go vet {directory}", ["go", "-C", str(directory), "vet", "."]
    yield "actionlint", ["actionlint"]


def report(name: str, passed: bool) -> bool:
    print("ok" if passed else "FAIL", name, flush=True)
    return passed


def main() -> int:
    files = sources()
    exempt = {Path(line) for line in EXEMPT.read_text().splitlines() if line and not line.startswith("#")}
    results = [report(f"{EXEMPT} lists {path}, which is gone: remove the line", False) for path in exempt - set(files)]
    for name, command in commands({path: found for path, found in files.items() if path not in exempt}):
        results.append(report(name, subprocess.run(command).returncode == 0))
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
