"""Finds the things that a runbook names, such as regions and buckets, so that a check can tell when one is removed."""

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
    **dict.fromkeys(("region", "regions"), REGION),
    **dict.fromkeys(("node", "successor", "canary"), NODE),
    **dict.fromkeys(("bucket", "here"), BUCKET),
    "user": USER,
    "device": DEVICE,
    "policy": POLICY,
    "repo": REPOSITORY,
    "hook": WEBHOOK,
}
_FIELDS_OF_VERBS: Mapping[str, Mapping[str, str]] = {
    r"region\..*": {"to": REGION},
    r"failover\.leader|shard\.move": {"from": NODE, "to": NODE},
    r"bucket\.copy": {"from": BUCKET, "to": BUCKET},
    r".*/(Get|Delete)Bucket": {"name": BUCKET},
    r".*/(Get|Set|Delete)User": {"name": USER},
    r".*/(Set|Undrain)Region": {"name": REGION},
    r".*/(Flush|Remove)BackupPolicy": {"name": POLICY},
    r".*/(Show|Remove|Unlock)Repository|.*/ListBackups": {"name": REPOSITORY},
    r".*/(CreateBucket|SetBucketOwner|MergeBucket)": {"owner": USER},
    r"(backup|trash)\.restore|Trash/.*|.*/ListBackups": {"bucket": "", "policy": ""},  # these outlive their deletion
    r".*/(SetRemote|AddSink|ListQueries|CancelQuery|CreateAccessKey|SetBucketPolicy)": {"region": "", "policy": ""},
    r".*/(AddSink|ListQueries|CancelQuery|ExplainAccess)": {"user": ""},
}
"""The fields whose meaning depends on the job kind or method. With "", the field names nothing that must exist."""
_CREATORS = {
    "Admin/CreateBucket": BUCKET,
    "Admin/CreateUser": USER,
    "Backups/SetBackupPolicy": POLICY,
    "Regions/InitRegion": REGION,
    "Regions/InviteRegion": REGION,
    "Remotes/SetRemote": WEBHOOK,
    "Repositories/AddRepository": REPOSITORY,
}
_RESTORES = frozenset({"backup.restore", "trash.restore"})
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
    """Yields what the step's input names, and needs to exist."""
    verb, fields = _unwrap(step, fields)
    kinds = {"to": WEBHOOK} if step.action is Action.NOTIFY else dict(_FIELDS) if step.verb else {}
    for pattern, special in _FIELDS_OF_VERBS.items():
        if re.fullmatch(pattern, verb):
            kinds.update(special)
    for field, value in fields.items():
        if (kind := kinds.get(field)) and isinstance(value, str):
            text = value.partition("/")[0] if kind == BUCKET else value
            for name in filter(None, map(str.strip, text.split(",")) if field == "regions" else [text]):
                yield Reference(kind=kind, name=name)


def is_created_by(reference: Reference, step: Step, fields: Mapping[str, Any]) -> bool:
    """Returns whether the step creates what the reference names."""
    if step.verb in _RESTORES:
        return reference.kind == BUCKET and reference.name == (fields.get("to_bucket") or fields.get("bucket"))
    return _CREATORS.get(step.verb) == reference.kind and fields.get("name") == reference.name.partition("/")[0]


def may_be_created_by(reference: Reference, step: Step, fields: Mapping[str, Any]) -> bool:
    """Returns whether the step is a script that mentions the name, or a restore of buckets that it does not name."""
    if step.action is Action.RUN:
        return any(is_named(reference.name, text) for text in (step.subject, *map(str, fields.values())))
    return step.verb == "backup.restore" and reference.kind == BUCKET and not step.given.get("bucket")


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
