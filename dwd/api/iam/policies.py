"""The actions on inline policies, attachments and policy versions."""

from contextlib import suppress
from urllib.parse import quote

from dwd.api.admin import iam
from dwd.api.admin.iam_details import validate_document
from dwd.api.iam.call import Call, Result, Stored, not_found_error
from dwd.api.iam.entities import HOLDERS, asks_for_boundaries
from dwd.api.iam.names import PREDEFINED, format_arn, format_name
from dwd.base.errors import AlreadyExists, Conflict
from dwd.meta.core.control.iam.details import LAST_VERSION, VERSION_CREATED
from dwd.meta.core.control.iam.entities import BUILT_IN_POLICIES, CREATED, DOCUMENT, YES, Entity
from dwd.objects.s3protocol.dates import iso_date


async def put_inline(kind: Entity, call: Call) -> None:
    holder, document = call.find_changeable(kind), call.parameters.require("PolicyDocument")
    await call.update(holder, inline_policies={**holder.details.inline_policies, _spell_inline(call, holder): document})


async def get_inline(kind: Entity, call: Call) -> Result:
    holder = call.find(kind)
    name = _find_inline(call, holder)
    document = quote(holder.details.inline_policies[name], safe="")
    return {f"{kind.label.title()}Name": holder.name, "PolicyName": name, "PolicyDocument": document}


async def delete_inline(kind: Entity, call: Call) -> None:
    holder = call.find_changeable(kind)
    policies = dict(holder.details.inline_policies)
    del policies[_find_inline(call, holder)]
    await call.update(holder, inline_policies=policies)


async def list_inline(kind: Entity, call: Call) -> Result:
    return await call.list_page("PolicyNames", call.find(kind).details.inline_policies)


async def attach(kind: Entity, call: Call) -> None:
    holder, policy = call.find_changeable(kind), call.find(Entity.POLICY)
    if policy.name in PREDEFINED.keys() - BUILT_IN_POLICIES and not policy.attributes:
        with suppress(AlreadyExists):
            await iam.create_entity(call.context, Entity.POLICY, policy.name, {DOCUMENT: PREDEFINED[policy.name]})
    await call.commit(holder.build_edit({Entity.POLICY.reference(policy.name): YES}))


async def detach(kind: Entity, call: Call) -> None:
    holder, policy = call.find_changeable(kind), call.find(Entity.POLICY)
    if (reference := Entity.POLICY.reference(policy.name)) not in holder.attributes:
        raise not_found_error("attached policy", policy.name)
    await call.commit(holder.build_edit({reference: ""}))


async def list_attached(kind: Entity, call: Call) -> Result:
    policy = Entity.POLICY
    return await call.list_page(
        "AttachedPolicies",
        (name for name in policy.list_referenced(call.find(kind).attributes) if call.is_in_path(policy, name)),
        lambda name: {"PolicyName": format_name(policy, name), "PolicyArn": format_arn(call.view, policy, name)},
    )


async def list_attachments(call: Call) -> Result:
    reference = Entity.POLICY.reference(call.find(Entity.POLICY).name)
    kinds = {kind.label.title(): kind for kind in HOLDERS}
    only = call.parameters.choose("EntityFilter", *kinds, "LocalManagedPolicy", "AWSManagedPolicy")
    page, paging = call.select_page(
        f"{title}/{name}"
        for title, kind in kinds.items()
        if only in {"", title} and not asks_for_boundaries(call)
        for name in call.view.iam_names(kind, reference)
        if call.is_in_path(kind, name)
    )
    lists: dict[str, list[Result]] = {f"Policy{title}s": [] for title in kinds}
    for title, _, name in (entry.partition("/") for entry in page):
        lists[f"Policy{title}s"].append({f"{title}Name": name, f"{title}Id": name})
    return {**lists, **paging}


async def create_version(call: Call) -> Result:
    policy = call.find_changeable(Entity.POLICY)
    version, now = f"v{_find_last_number(policy) + 1}", call.context.clock.unix_ms()
    document = await validate_document(call.parameters.require("PolicyDocument"), call.context)
    versions = _read_versions(policy) | {version: document}
    default = version if call.parameters.is_true("SetAsDefault") else policy.details.default_version
    await _store_versions(call, policy, versions, default, {VERSION_CREATED + version: str(now)})
    fields = {"VersionId": version, "IsDefaultVersion": version == default, "CreateDate": iso_date(now)}
    return {"PolicyVersion": fields}


async def get_version(call: Call) -> Result:
    policy = call.find(Entity.POLICY)
    version = _find_version(call, policy)
    document = quote(_read_versions(policy)[version], safe="")
    return {"PolicyVersion": {**_describe_version(policy, version), "Document": document}}


async def list_versions(call: Call) -> Result:
    policy = call.find(Entity.POLICY)
    newest_first = sorted(_read_versions(policy), key=_parse_version, reverse=True)
    ranks = {version: f"{rank:04}" for rank, version in enumerate(newest_first)}
    page, paging = call.select_page(ranks, lambda version: ranks.get(version, ""))
    return {"Versions": [_describe_version(policy, version) for version in page], **paging}


async def set_default_version(call: Call) -> None:
    policy = call.find_changeable(Entity.POLICY)
    await _store_versions(call, policy, _read_versions(policy), _find_version(call, policy), {})


async def delete_version(call: Call) -> None:
    policy = call.find_changeable(Entity.POLICY)
    versions = dict(policy.details.versions)
    if versions.pop(_find_version(call, policy), None) is None:
        raise Conflict("iam.in_use", "the default version cannot be deleted", hint="set another default first")
    await call.update(policy, {LAST_VERSION: str(_find_last_number(policy))}, versions=versions)


def _spell_inline(call: Call, holder: Stored) -> str:
    given, names = call.parameters.require("PolicyName"), holder.details.inline_policies
    return given if given in names else next((name for name in names if name.lower() == given.lower()), given)


def _find_inline(call: Call, holder: Stored) -> str:
    if (name := _spell_inline(call, holder)) not in holder.details.inline_policies:
        raise not_found_error(f"{holder.kind.label} policy", name)
    return name


def _read_versions(policy: Stored) -> dict[str, str]:
    document = policy.attributes.get(DOCUMENT) or PREDEFINED.get(policy.name, "")
    return {**policy.details.versions, policy.details.default_version: document}


def _parse_version(version: str) -> int:
    return int(version.removeprefix("v"))


def _find_last_number(policy: Stored) -> int:
    return max(int(policy.attributes.get(LAST_VERSION, 0)), *map(_parse_version, _read_versions(policy)))


def _find_version(call: Call, policy: Stored) -> str:
    if (version := call.parameters.require("VersionId")) not in _read_versions(policy):
        raise not_found_error("policy version", version)
    return version


def _describe_version(policy: Stored, version: str) -> Result:
    created = policy.attributes.get(VERSION_CREATED + version) or policy.attributes.get(CREATED, "0")
    is_default = version == policy.details.default_version
    return {"VersionId": version, "IsDefaultVersion": is_default, "CreateDate": iso_date(int(created))}


async def _store_versions(
    call: Call, policy: Stored, versions: dict[str, str], default: str, dates: dict[str, str]
) -> None:
    others = {version: document for version, document in versions.items() if version != default}
    await call.update(policy, dates | {DOCUMENT: versions[default]}, default_version=default, versions=others)
