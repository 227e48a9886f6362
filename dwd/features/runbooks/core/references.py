"""Finds the things that a runbook names, such as regions and buckets, so that a check can tell when one is removed."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.features.runbooks.core.model import Action, Step
from dwd.features.runbooks.core.options import PLAN_JOB
from dwd.features.runbooks.core.templates import Variables, render_value

REGION, NODE, DEVICE, BUCKET, USER = "region", "node", "device", "bucket", "user"
POLICY, REPOSITORY, WEBHOOK = "backup policy", "backup repository", "webhook"
_FIELDS = {
    **dict.fromkeys(("region", "to"), REGION),
    **dict.fromkeys(("node", "successor"), NODE),
    **dict.fromkeys(("user", "owner"), USER),
    "device": DEVICE,
    "bucket": BUCKET,
    "policy": POLICY,
    "repo": REPOSITORY,
    "hook": WEBHOOK,
}
_NAME_TEST = re.compile(r"""\.name\s*==\s*\(?\s*(?:'([^']+)'|"([^"]+)"|params\.(\w+))""")


@frozen
class Reference:
    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name[:64]!r}"


def list_all_steps(steps: Sequence[Step]) -> Iterator[Step]:
    """Yields every step, including those that run only after a failure."""
    for step in steps:
        yield step
        yield from list_all_steps((*step.children, *step.on_failure, *step.undo))


def render_known_fields(step: Step, variables: Variables) -> dict[str, Any]:
    """Returns those fields of the step's input that need no unknown value."""
    known = {}
    for field, value in _unwrap(step, step.given)[1].items():
        with suppress(InvalidArgument):
            known[field] = render_value(value, variables)
    return known


def find_references(step: Step, fields: Mapping[str, Any]) -> Iterator[Reference]:
    """Yields what the step's input may name. A field's name suggests the kind, so some of these never exist."""
    verb, fields = _unwrap(step, fields)
    kinds = {"to": WEBHOOK} if step.action is Action.NOTIFY else _FIELDS if step.verb else {}
    for field, value in fields.items():
        is_in_backup = field == "bucket" and verb == "backup.restore"  # it is meant to be restored after its deletion
        if field in kinds and value and isinstance(value, str) and not is_in_backup:
            yield Reference(kind=kinds[field], name=value)


def find_unlisted_name(step: Step, parameters: Mapping[str, Any], result: Any) -> str:
    """Returns a name that the step's `expect` looks for, and that nothing in the result has. Otherwise returns ""."""
    names = set(_list_names(result))
    wanted = (single or double or parameters.get(name) for single, double, name in _NAME_TEST.findall(step.expect))
    return next((name for name in wanted if name and isinstance(name, str) and name not in names), "")


def is_named(value: Any, message: str) -> bool:
    """Returns whether a message mentions some text of a step's input as a word."""
    if isinstance(value, str):
        return bool(value) and re.search(rf"(?<![\w-]){re.escape(value[:63])}(?![\w-])", message) is not None
    return any(is_named(child, message) for child in _list_children(value))


def _unwrap(step: Step, fields: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
    """Returns the verb and the fields of a step, or of the job that it plans."""
    if step.verb != PLAN_JOB:
        return step.verb, fields
    arguments = fields.get("arguments")
    return str(step.given.get("kind")), arguments if isinstance(arguments, Mapping) else fields


def _list_names(value: Any) -> Iterator[str]:
    if isinstance(value, dict) and isinstance(value.get("name"), str):
        yield value["name"]
    for child in _list_children(value):
        yield from _list_names(child)


def _list_children(value: Any) -> Iterable[Any]:
    return value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
