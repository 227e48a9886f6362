"""Creates, describes, lists, tags and deletes users, groups, roles and managed policies."""

import asyncio
from collections.abc import Callable
from functools import partial
from urllib.parse import quote

from dwd.api.admin import iam, users
from dwd.api.admin.iam_details import Details, decode_details, plan_details, validate_document
from dwd.api.iam import access, trust
from dwd.api.iam.call import ITEMS_MAX, Call, Result
from dwd.api.iam.names import PREDEFINED, format_arn, format_name
from dwd.api.iam.parameters import validation_error
from dwd.base.errors import AlreadyExists, Conflict
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.iam.details import VERSION_CREATED
from dwd.meta.core.control.iam.entities import (
    CREATED,
    DOCUMENT,
    SECONDS_MAX,
    YES,
    Entity,
)
from dwd.objects.iam.issuer import SECONDS_DEFAULT, SECONDS_LIMIT, SECONDS_MIN
from dwd.objects.s3protocol.dates import iso_date

HOLDERS = (Entity.USER, Entity.GROUP, Entity.ROLE)


def describe(call: Call, kind: Entity, name: str, *, with_tags: bool = False) -> Result:
    """Describes an entity. Its ID is its name, because that is what the condition key aws:userid holds."""
    attributes, title = call.view.iam_attributes(kind, name), kind.label.title()
    details, row = decode_details(attributes), call.view.user(name) if kind is Entity.USER else None
    created = stamp_ms(row.created) if row else int(attributes.get(CREATED, 0))
    tags = [{"Key": key, "Value": value} for key, value in details.tags.items()]
    fields: dict[str, object] = {
        f"{title}Name": format_name(kind, name),
        f"{title}Id": name,
        "Path": details.path,
        "Arn": format_arn(call.view, kind, name),
        "CreateDate": iso_date(created),
        "Description": details.description or None,
        "Tags": tags if tags and with_tags else None,
    }
    if kind is Entity.ROLE:
        fields["AssumeRolePolicyDocument"] = quote(trust.format_trust(call, name), safe="")
        fields["MaxSessionDuration"] = attributes.get(SECONDS_MAX)
    elif kind is Entity.POLICY:
        dates = (int(value) for key, value in attributes.items() if key.startswith(VERSION_CREATED))
        fields |= {
            "DefaultVersionId": details.default_version,
            "AttachmentCount": _count_attachments(call, name),
            "PermissionsBoundaryUsageCount": 0,
            "IsAttachable": True,
            "UpdateDate": iso_date(max(dates, default=created)),
        }
    return fields


async def create(kind: Entity, call: Call) -> Result:
    name = await add(kind, call)
    await call.context.meta.refresh_view(deadline=call.context.deadline())
    return {kind.label.title(): describe(call, kind, name, with_tags=True)}


async def add(kind: Entity, call: Call) -> str:
    """Creates an entity and returns its name. The view may not show it yet."""
    context, given = call.context, call.parameters
    name = given.require(f"{kind.label.title()}Name")
    if call.resolve(kind, name) or (kind is Entity.POLICY and name in PREDEFINED):
        raise AlreadyExists("iam.exists", f"{kind.label.title()} with name {name} already exists.")
    details = Details(path=given.get("Path", "/"), description=given.get("Description"), tags=given.read_tags())
    attributes = await plan_details(kind, details, {})
    if kind is Entity.USER:
        access.require_local_user(name)
        # As in AWS, only policies give rights.
        await users.create_user(context, name, admin=False, no_new_buckets=True, details=attributes)
    elif kind is Entity.ROLE:
        changes, links = trust.plan_trust(call, name, given.require("AssumeRolePolicyDocument"))
        attributes |= changes | {SECONDS_MAX: _read_session_seconds(call)}
        await iam.create_entity(context, kind, name, attributes, *links)
    else:
        access.require_changeable(call.view, kind, name)  # a merge can leave references to a deleted entity
        if kind is Entity.POLICY:
            attributes[DOCUMENT] = await validate_document(given.require("PolicyDocument"), context)
        await iam.create_entity(context, kind, name, attributes)
    return name


async def get(kind: Entity, call: Call) -> Result:
    name = call.find(kind, call.user if kind is Entity.USER else "").name
    return {kind.label.title(): describe(call, kind, name, with_tags=True)}


async def get_group(call: Call) -> Result:
    name = call.find(Entity.GROUP).name
    members = call.view.iam_names(Entity.USER, Entity.GROUP.reference(name))
    page = await call.list_page("Users", members, partial(describe, call, Entity.USER))
    return {"Group": describe(call, Entity.GROUP, name), **page}


async def list_holders(kind: Entity, call: Call) -> Result:
    names = await _scan(call, kind, lambda name: not access.is_hidden(kind, name))
    return await call.list_page(f"{kind.label.title()}s", names, partial(describe, call, kind))


async def list_policies(call: Call) -> Result:
    scope = call.parameters.choose("Scope", "All", "AWS", "Local")
    only_attached, only_boundaries = call.parameters.is_true("OnlyAttached"), asks_for_boundaries(call)

    def is_wanted(name: str) -> bool:
        if only_boundaries or scope == ("Local" if name in PREDEFINED else "AWS"):
            return False
        return not only_attached or _count_attachments(call, name) > 0

    names = await _scan(call, Entity.POLICY, is_wanted)
    names |= {name for name in PREDEFINED if is_wanted(name) and call.is_in_path(Entity.POLICY, name)}
    return await call.list_page("Policies", names, partial(describe, call, Entity.POLICY))


def asks_for_boundaries(call: Call) -> bool:
    usage = call.parameters.choose("PolicyUsageFilter", "PermissionsPolicy", "PermissionsBoundary")
    return usage == "PermissionsBoundary"


async def move(kind: Entity, call: Call) -> None:
    entity = call.find_changeable(kind)
    if call.parameters.get(f"New{kind.label.title()}Name", entity.name) != entity.name:
        hint = "create another one, for example with `terraform apply -replace`"
        raise validation_error(f"a {kind.label} cannot be renamed, because its name is its identity", hint)
    await call.update(entity, path=call.parameters.get("NewPath", entity.details.path))


async def update_role(call: Call) -> Result:
    role = call.find_changeable(Entity.ROLE)
    limits = {SECONDS_MAX: _read_session_seconds(call)} if call.parameters.get("MaxSessionDuration") else {}
    await call.update(role, limits, description=call.parameters.get("Description", role.details.description))
    await call.context.meta.refresh_view(deadline=call.context.deadline())
    return {"Role": describe(call, Entity.ROLE, role.name)}


async def update_trust(call: Call) -> None:
    role = call.find_changeable(Entity.ROLE)
    changes, links = trust.plan_trust(call, role.name, call.parameters.require("PolicyDocument"))
    await call.commit(role.build_edit(changes), *links)


async def delete(kind: Entity, call: Call) -> None:
    entity = call.find_changeable(kind)
    dependents = {
        "attached policies": Entity.POLICY.list_referenced(entity.attributes),
        "inline policies": entity.details.inline_policies,
        "versions besides the default": entity.details.versions,
        "groups": Entity.GROUP.list_referenced(entity.attributes),
        "access keys": kind is Entity.USER and (await users.read_user(call.context, entity.name)).keys,
    }
    if left := [what for what, present in dependents.items() if present]:
        raise Conflict("iam.in_use", f"{kind.label} {entity.name} has {' and '.join(left)}", hint="remove them first")
    if kind is Entity.USER:
        await users.delete_user(call.context, entity.name)
    else:
        await iam.delete_entity(call.context, entity)


async def change_tags(kind: Entity, call: Call) -> None:
    entity, added = call.find_changeable(kind), call.parameters.read_tags()
    dropped = {key.lower() for key in (*added, *call.parameters.read_tag_keys())}
    kept = {key: value for key, value in entity.details.tags.items() if key.lower() not in dropped}
    await call.update(entity, tags=kept | added)


async def list_tags(kind: Entity, call: Call) -> Result:
    tags = call.find(kind).details.tags
    return await call.list_page("Tags", tags, lambda key: {"Key": key, "Value": tags[key]})


async def set_membership(call: Call, *, present: bool) -> None:
    user, group = call.find_changeable(Entity.USER), call.find(Entity.GROUP)
    await call.commit(user.build_edit({Entity.GROUP.reference(group.name): YES if present else ""}))


async def list_memberships(call: Call) -> Result:
    groups = Entity.GROUP.list_referenced(call.find(Entity.USER).attributes)
    return await call.list_page("Groups", groups, partial(describe, call, Entity.GROUP))


async def _scan(call: Call, kind: Entity, is_wanted: Callable[[str], bool]) -> set[str]:
    """Returns wanted names from the marker on: all of them, or more than one page."""
    names, start, size = set[str](), call.read_marker(), call.read_page_size()
    while True:
        batch = call.view.list_iam_page(kind, start, ITEMS_MAX, call.read_path_prefix())
        names.update(filter(is_wanted, batch))
        if len(batch) < ITEMS_MAX or len(names) > size:
            return names
        start = batch[-1]
        await asyncio.sleep(0)


def _count_attachments(call: Call, policy: str) -> int:
    return sum(len(call.view.iam_names(kind, Entity.POLICY.reference(policy))) for kind in HOLDERS)


def _read_session_seconds(call: Call) -> str:
    return str(call.parameters.read_number("MaxSessionDuration", SECONDS_DEFAULT, SECONDS_MIN, SECONDS_LIMIT))
