"""The calls of `mc admin policy`.

MinIO lets a script redefine a built-in policy. Here the new document becomes the policy minio.NAME, which takes the
built-in one's place in all admin calls.
"""

import asyncio
import json

from dwd.api.admin import iam
from dwd.api.admin.iam_details import validate_document
from dwd.api.iam import access, entities
from dwd.api.iam.call import Result, Stored
from dwd.api.iam.minio.admin_call import AdminCall, Body
from dwd.api.iam.parameters import validation_error
from dwd.meta.core.control.iam.entities import BUILT_IN_POLICIES, CREATED, DOCUMENT, YES, Attributes, Entity
from dwd.objects.iam.policies import read_policy_document
from dwd.objects.s3protocol.dates import iso_date

_POLICY, _USER, _GROUP = Entity.POLICY, Entity.USER, Entity.GROUP
_REDEFINED = {name: f"minio.{name}" for name in BUILT_IN_POLICIES}
_SHOWN = {stored: name for name, stored in _REDEFINED.items()}


class _Attachment(Body):
    policies: tuple[str, ...]
    user: str = ""
    group: str = ""


async def put(call: AdminCall) -> None:
    given = call.parameters.require("name")
    try:
        document = await validate_document(call.body.decode(), call.context)
    except UnicodeDecodeError:
        raise validation_error("the policy is not in UTF-8") from None
    call.audit({"document": document})
    name = _REDEFINED.get(given, given)
    if call.exists(_POLICY, name):
        if document != read_policy_document(call.view, name):
            await call.commit(call.read_changeable(_POLICY, name).build_edit({DOCUMENT: document}))
    elif name == given:
        await entities.add(_POLICY, call.build_iam_call(PolicyName=name, PolicyDocument=document))
    else:
        old, new = _POLICY.reference(given), _POLICY.reference(name)
        moves = []
        for kind in entities.HOLDERS:
            for holder in call.view.iam_names(kind, old):
                access.require_changeable(call.view, kind, holder)
                moves.append(call.read(kind, holder).build_edit({old: "", new: YES}))
        await iam.create_entity(call.context, _POLICY, name, {DOCUMENT: document}, *moves)


async def get(call: AdminCall) -> object:
    name = call.parameters.require("name")
    policy = call.read(_POLICY, _find_stored_name(call, name))
    document = json.loads(read_policy_document(call.view, policy.name))
    if not call.parameters.choose("v", "2"):
        return document
    return {"PolicyName": name, "Policy": document, "CreateDate": iso_date(int(policy.attributes.get(CREATED, 0)))}


async def list_all(call: AdminCall) -> Result:
    documents = {}
    for name in (*BUILT_IN_POLICIES, *call.view.iam_names(_POLICY)):
        if document := read_policy_document(call.view, name):
            documents[_SHOWN.get(name, name)] = json.loads(document)
        await asyncio.sleep(0)
    return documents


async def remove(call: AdminCall) -> None:
    if call.exists(_POLICY, name := _find_stored_name(call, call.parameters.require("name"))):
        await iam.delete_entity(call.context, call.read_changeable(_POLICY, name))


async def attach(call: AdminCall) -> Result:
    holder, names = _read_attachment(call)
    await _set_attached(call, holder, {*_POLICY.list_referenced(holder.attributes), *_find_all(call, names)})
    return {"policiesAttached": names, "updatedAt": iso_date(call.context.clock.unix_ms())}


async def detach(call: AdminCall) -> Result:
    holder, names = _read_attachment(call)
    await _set_attached(call, holder, {*_POLICY.list_referenced(holder.attributes)} - {*names, *_find_all(call, names)})
    return {"policiesDetached": names, "updatedAt": iso_date(call.context.clock.unix_ms())}


async def replace_attached(call: AdminCall) -> None:
    """Serves `policy set`, `unset` and `update` of clients from before 2023."""
    given = call.parameters
    holder = call.read_changeable(_GROUP if given.is_true("isGroup") else _USER, given.require("userOrGroup"))
    names = tuple(filter(None, map(str.strip, given.get("policyName").split(","))))
    await _set_attached(call, holder, _find_all(call, names))


async def list_entities(call: AdminCall) -> Result:
    users, groups, policies = map(call.list_values, ("user", "group", "policy"))
    if not (users or groups or policies):
        policies = sorted({*BUILT_IN_POLICIES, *call.view.iam_names(_POLICY)} - _SHOWN.keys())
    by_policy = []
    for name in policies:
        references = [_POLICY.reference(stored) for stored in {name, _find_stored_name(call, name)}]
        holders = {
            field: sorted({holder for reference in references for holder in call.list_holders(kind, reference)})
            for field, kind in (("users", _USER), ("groups", _GROUP))
        }
        if any(holders.values()):
            by_policy.append({"policy": name, **holders})
        await asyncio.sleep(0)
    return {
        "timestamp": iso_date(call.context.clock.unix_ms()),
        "userMappings": _list_mappings(call, _USER, users),
        "groupMappings": _list_mappings(call, _GROUP, groups),
        "policyMappings": by_policy,
    }


def list_attached(attributes: Attributes) -> list[str]:
    """Returns the policies of a user or group, as admin calls name them."""
    return sorted({_SHOWN.get(name, name) for name in _POLICY.list_referenced(attributes)})


def _list_mappings(call: AdminCall, kind: Entity, names: list[str]) -> list[Result]:
    mappings: list[Result] = []
    for holder in (call.read(kind, name) for name in names if call.exists(kind, name)):
        groups = _list_mappings(call, _GROUP, _GROUP.list_referenced(holder.attributes))
        if (policies := list_attached(holder.attributes)) or groups:
            inherited = {"memberOfMappings": groups} if groups else {}
            mappings.append({kind.label: call.to_shown_name(kind, holder.name), "policies": policies, **inherited})
    return mappings


def _find_stored_name(call: AdminCall, name: str) -> str:
    return _REDEFINED[name] if call.exists(_POLICY, _REDEFINED.get(name, "")) else name


def _find_all(call: AdminCall, names: tuple[str, ...]) -> set[str]:
    return {call.read(_POLICY, _find_stored_name(call, name)).name for name in set(names)}


def _read_attachment(call: AdminCall) -> tuple[Stored, tuple[str, ...]]:
    body = call.parse_body(_Attachment)
    if not body.policies or bool(body.user) == bool(body.group):
        raise validation_error("name at least one policy, and either a user or a group")
    return call.read_changeable(_USER if body.user else _GROUP, body.user or body.group), body.policies


async def _set_attached(call: AdminCall, holder: Stored, wanted: set[str]) -> None:
    if changed := sorted(wanted.symmetric_difference(_POLICY.list_referenced(holder.attributes))):
        await call.commit(
            holder.build_edit({_POLICY.reference(name): YES if name in wanted else "" for name in changed})
        )
