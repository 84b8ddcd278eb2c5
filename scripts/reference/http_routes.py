"""The routes under /api/v1 and their query parameters, from docs/openapi.json, which a server test keeps current."""

import json
from typing import Any

from reference.inputs import ROOT
from reference.markdown import code, page, prose, sentences, table


def parameter_row(parameter: dict[str, Any], schemas: dict[str, Any]) -> tuple[str, str, str]:
    schema = parameter["schema"]
    schema = schemas.get(schema.get("$ref", "").rpartition("/")[2], schema)
    facts = [code(*schema.get("enum", [])) or schema.get("type", "")]
    facts += [f"{key} {schema[key]}" for key in ("minimum", "maximum", "default") if schema.get(key)]
    facts += ["required"] if parameter.get("required") else []
    return code(parameter["name"]), "; ".join(facts), prose(parameter.get("description", ""))


def render() -> str:
    document = json.loads((ROOT / "docs/openapi.json").read_text(encoding="utf-8"))
    schemas = document["components"]["schemas"]
    sections: dict[str, list[str]] = {}
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            query = [parameter_row(it, schemas) for it in operation.get("parameters", []) if it["in"] == "query"]
            tag = operation["tags"][0]
            sections.setdefault(tag, [f"## {tag.capitalize()}"])
            sections[tag] += [
                f"### `{method.upper()} {path}`",
                prose(sentences(operation.get("summary", ""), operation.get("description", ""))),
                table(["Parameter", "Values", "Description"], query),
            ]
    return page(
        "HTTP routes",
        "[openapi.json](../../openapi.json), which also describes every JSON field",
        "[HTTP API](../http-api.md) explains authentication, errors, limits and filters.",
        *(block for tag in sorted(sections) for block in sections[tag]),
    )
