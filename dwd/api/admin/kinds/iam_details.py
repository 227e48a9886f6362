"""Converts between the details of an IAM entity, such as tags and inline policies, and the fields of its entry."""

from dataclasses import asdict
from typing import Any

from dwd.api.admin.context import AdminContext
from dwd.api.admin.iam_details import FIELDS, Details, decode_details, hash_details, keep_wording, plan_details
from dwd.api.admin.kinds.fields import attribute_errors_to, encode_policy
from dwd.api.admin.kinds.handler import Call, Entry
from dwd.meta.core.control.iam.entities import Attributes, Entity

_DOCUMENT_MAPS = ("inline_policies", "versions")
_NO_DETAILS = Details()


def decode_fields(kind: Entity, attributes: Attributes) -> dict[str, Any]:
    """Returns the arguments for an entry's model, which parses the documents."""
    details = decode_details(attributes)
    return {name: value for name in FIELDS[kind] if (value := getattr(details, name)) != getattr(_NO_DETAILS, name)}


async def plan_fields(context: AdminContext, kind: Entity, name: str, entry: Entry) -> list[Call]:
    """Validates an entry's details, and returns the call that stores them if they differ. Raises DwError."""
    attributes = context.meta.view.iam_attributes(kind, name)
    current = decode_details(attributes)
    fields = {field: getattr(entry, field) for field in FIELDS[kind]}
    for field in fields.keys() & _DOCUMENT_MAPS:
        old = getattr(current, field)
        fields[field] = {key: keep_wording(encode_policy(new), old.get(key, "")) for key, new in fields[field].items()}
    if (wanted := Details(**fields)) == current:
        return []
    for field, value in fields.items():
        with attribute_errors_to(field):
            await plan_details(
                kind, Details(**{"default_version": wanted.default_version, field: value}), attributes, context
            )
    request = {"kind": kind.label, "name": name, "details": asdict(wanted), "seen_sha256": hash_details(attributes)}
    return [Call("Iam/SetIamDetails", request)]
