"""Writes docs/methods.md: the fields that each admin method takes and returns."""

from collections.abc import Iterator
from importlib import import_module
from pkgutil import iter_modules
from typing import Any

from dwd.pb.admin import v1
from dwd.pb.comments import COMMENTS
from tools.client_methods import SCALARS, split_words

HEAD = """# Admin methods

`make docs` generates this page. A [runbook](drills.md#the-runbook-language) names a method as `Service/Method`, and
gives its fields under `with`. The [Python client](scripting.md#script-in-python) has it under the name in parentheses,
with the fields as keywords. An omitted field is empty, zero or false. Jobs have [their own arguments](jobs.md)."""


def reference() -> str:
    names = [module.name for module in iter_modules(v1.__path__) if module.name.endswith("_pb2")]
    files = [import_module(f"{v1.__name__}.{name}").DESCRIPTOR for name in names]
    services = sorted((one for file in files for one in file.services_by_name.values()), key=lambda one: one.name)
    linked: dict[str, Any] = {}
    blocks = [HEAD, "## Methods", *(block for service in services for block in _describe_service(service, linked))]
    described: dict[str, list[str]] = {}
    while pending := linked.keys() - described.keys():
        described |= {name: list(_describe_type(linked[name], linked)) for name in pending}
    return (
        "\n\n".join([*blocks, "## Types", *(block for name in sorted(described) for block in described[name])]) + "\n"
    )


def _describe_service(service: Any, linked: dict[str, Any]) -> Iterator[str]:
    for method in service.methods:
        yield f"### {service.name}/{method.name} (`{'_'.join(split_words(method.name))}`)"
        takes = f"Takes a stream of {_link(method.input_type, linked)}. " if method.client_streaming else ""
        returns = f"Returns {'a stream of ' * method.server_streaming}{_link(method.output_type, linked)}."
        yield f"{_read_comment(method)} {takes}{returns}".strip()
        if not takes:
            yield from _list_fields(method.input_type, linked)


def _describe_type(described: Any, linked: dict[str, Any]) -> Iterator[str]:
    yield f"### {_name(described)}"
    yield from filter(None, [_read_comment(described)])
    if hasattr(described, "values"):
        yield "One of " + ", ".join(f"`{value.name}`" for value in described.values) + "."
    else:
        yield from _list_fields(described, linked) or ["It has no fields."]


def _list_fields(message: Any, linked: dict[str, Any]) -> list[str]:
    lines = [f"* `{one.name}`, {_name_type(one, linked)}. {_read_comment(one)}".strip() for one in message.fields]
    return ["\n".join(lines)] if lines else []


def _name_type(field: Any, linked: dict[str, Any]) -> str:
    if field.message_type and field.message_type.GetOptions().map_entry:
        return "map from " + " to ".join(_name_type(part, linked) for part in field.message_type.fields)
    named = field.message_type or field.enum_type
    return "list of " * field.is_repeated + (_link(named, linked) if named else SCALARS.get(field.type, "int"))


def _link(described: Any, linked: dict[str, Any]) -> str:
    """Returns a link to the type, and notes that the page must describe it."""
    linked[name := _name(described)] = described
    return f"[{name}](#{name.replace('.', '').lower()})"


def _name(described: Any) -> str:
    return str(described.full_name).removeprefix(f"{described.file.package}.")


def _read_comment(described: Any) -> str:
    """Escapes what Markdown would take for a link or a tag."""
    parts = COMMENTS.get(described.full_name, "").split("`")
    parts[::2] = [part.replace("[", "\\[").replace("<", "&lt;") for part in parts[::2]]
    return "`".join(parts)
