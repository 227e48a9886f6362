"""The operations on policies, groups, roles and providers, which the admin API, the IAM API and `mc admin` share.

`dwd.api.admin.users` has those on users and keys, and commits its edits here too.
"""

import json
import secrets
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.api.admin import name_reuse
from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import format_duration
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.rules import length_rule, pattern_rule
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey, CreateUser
from dwd.meta.core.control.iam.details import compute_digest
from dwd.meta.core.control.iam.entities import (
    CLAIMS,
    CREATED,
    DISABLED,
    GENERATION,
    SECONDS_MAX,
    YES,
    Attributes,
    Entity,
    IamEdit,
    Verb,
    build_edit,
)
from dwd.meta.core.control.iam.table import not_found_error
from dwd.meta.replicated.release_1_4 import require_ordinary
from dwd.objects.access.document import read_new_policy
from dwd.objects.access.principals import ROLE
from dwd.objects.iam import own_buckets
from dwd.objects.iam.issuer import SECONDS_LIMIT, SECONDS_MIN, ensure_sealing_key
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.iam.stored_policies import read_policy_to_store
from dwd.runtime.turns import run_in_steps

CLAIMS_MAX = 50
CLAIM_CHARACTERS_MAX = 512
NAME = register_field(
    TextField(
        name="iam.name",
        about="The name of a policy, a group, a role or an OIDC provider.",
        rules=(
            length_rule(1, 128),
            pattern_rule(
                "letters, digits and ._@+=,-, starting with a letter or digit", r"[A-Za-z0-9][A-Za-z0-9._@+=,-]*"
            ),
        ),
        refusal=Refusal(code="iam.bad_name"),
    )
)


@frozen
class Stored:
    """An entity as it was read. Its edits fail with Conflict iam.changed if it has changed since."""

    kind: Entity
    name: str
    attributes: Attributes

    def build_edit(self, changes: Attributes, verb: Verb = Verb.UPDATE) -> IamEdit:
        return replace(build_edit(self.kind, self.name, changes, verb), expected=compute_digest(self.attributes))


async def commit_iam_edits(
    context: AdminContext, *edits: IamEdit, key: CreateAccessKey | None = None, user: CreateUser | None = None
) -> list[str]:
    """Commits IAM edits and waits until this node no longer serves clients without them.

    Returns the users whose default policy `_own-buckets` the edits have replaced. Raises the errors of ChangeIam.
    To read the edits from the view, call `MetaClient.refresh_view` first.
    """
    for edit in edits:
        require_ordinary(edit.kind, edit.name)
    if any(edit.kind is Entity.USER for edit in edits):
        await context.meta.refresh_view(deadline=context.deadline())
    replaced = sorted(set(own_buckets.list_replaced(context.meta.view, edits)))
    edits = (*edits, *(own_buckets.build_attachment(name, present=False) for name in replaced))
    await context.meta.control(ChangeIam(edits=edits, key=key, user=user), deadline=context.deadline())
    await context.meta.freshness.refresh_or_expire()
    return replaced


async def find_entity(context: AdminContext, kind: Entity, name: str) -> Stored:
    """Reads an entity, including every acknowledged change. It has no attributes if it does not exist."""
    await context.meta.refresh_view(deadline=context.deadline())
    return Stored(kind=kind, name=name, attributes=context.meta.view.iam_attributes(kind, name))


async def read_entity(context: AdminContext, kind: Entity, name: str) -> Stored:
    """Like `find_entity`, but raises NotFound iam.not_found."""
    if not (entity := await find_entity(context, kind, name)).attributes:
        raise not_found_error(kind, name)
    return entity


async def create_entity(
    context: AdminContext, kind: Entity, name: str, attributes: Attributes, *links: IamEdit
) -> list[str]:
    """Creates an entity together with the `links` of others to it. Returns and raises as `commit_iam_edits` does."""
    NAME.check(name)
    attributes, stale = {CREATED: str(context.clock.unix_ms()), **attributes}, []
    if kind is Entity.ROLE:
        attributes[GENERATION] = secrets.token_hex(8)
        await name_reuse.prepare_creation(context, ROLE + name)
        stale = _build_distrust_edits(context, name)  # a merge can leave users whom a deleted role trusted
    replaced = await commit_iam_edits(context, *stale, build_edit(kind, name, attributes, Verb.CREATE), *links)
    if kind is Entity.ROLE:
        _ = await ensure_sealing_key(context.meta, context.keyring(), context.deadline())
    return replaced


async def put_entity(context: AdminContext, entity: Stored, changes: Attributes) -> None:
    """Sets these attributes, or creates the entity if it was missing. Fails if it has changed since it was read."""
    if entity.attributes:
        await commit_iam_edits(context, entity.build_edit(changes))
    else:
        await create_entity(context, entity.kind, entity.name, changes)


async def delete_entity(context: AdminContext, entity: Stored) -> None:
    """Deletes an entity. Raises Conflict iam.in_use if others refer to it, except users who may assume a role."""
    links = []
    if entity.kind is Entity.ROLE:
        await name_reuse.prepare_deletion(context, ROLE + entity.name)
        links = _build_distrust_edits(context, entity.name)
    await commit_iam_edits(context, *links, entity.build_edit({}, Verb.DELETE))


def _build_distrust_edits(context: AdminContext, role: str) -> list[IamEdit]:
    reference = Entity.ROLE.reference(role)
    return build_link_edits(Entity.USER, context.meta.view.iam_names(Entity.USER, reference), reference, present=False)


def encode_group_state(context: AdminContext, *, enabled: bool) -> dict[str, str]:
    """Returns the attributes that enable or disable a group. Raises InvalidArgument."""
    if not (enabled or stands_in_for_minio(context.meta.view)):
        message = "only a store that stands in for MinIO can disable a group"
        raise InvalidArgument("iam.invalid", message, hint="detach its policies instead")
    return {DISABLED: "" if enabled else YES}


def encode_role_limits(claims: Sequence[str], seconds: int) -> dict[str, str]:
    """Validates a role's claim conditions and maximum session length, and returns them as IAM attributes.

    An empty list of claims or a length of 0 is omitted.
    """
    if seconds and not SECONDS_MIN <= seconds <= SECONDS_LIMIT:
        message = f"a session lasts from {format_duration(SECONDS_MIN)} to {format_duration(SECONDS_LIMIT)}"
        raise InvalidArgument("iam.bad_role", message, hint="choose a maximum in that range")
    conditions = defaultdict[str, list[str]](list)
    for text in claims:
        name, _, pattern = text.partition("=")
        if not (name and pattern) or len(text) > CLAIM_CHARACTERS_MAX or len(claims) > CLAIMS_MAX:
            hint = f"use the form CLAIM=PATTERN, at most {CLAIMS_MAX} times"
            raise InvalidArgument("iam.bad_role", f"invalid condition: {text[:64]!r}", hint=hint)
        conditions[name].append(pattern)
    attributes = {CLAIMS: claims and json.dumps(conditions), SECONDS_MAX: seconds}
    return {name: str(value) for name, value in attributes.items() if value}


def build_references(kind: Entity, names: Iterable[str]) -> dict[str, str]:
    return {kind.reference(name): YES for name in names}


def build_link_edits(kind: Entity, names: Iterable[str], attribute: str, *, present: bool) -> list[IamEdit]:
    """Returns the edits that set a reference attribute on each named entity, or clear it if `present` is false."""
    return [build_edit(kind, name, {attribute: YES if present else ""}) for name in dict.fromkeys(names)]


async def validate_policy(document: str, context: AdminContext | None = None) -> str:
    """Validates a policy and returns it without surrounding whitespace. Raises InvalidArgument access.malformed_policy.

    If `context` is given, the policy is read with the meaning that it has in that store.
    """
    text = document.strip()
    blank_lines = "\n" * document.count("\n", 0, document.find(text))  # errors count the lines of the user's file
    data = (text[:1] + blank_lines + text[1:]).encode()
    if context is None:
        await run_in_steps(read_new_policy(data, None))
        return text
    await read_policy_to_store(context.meta, data, None)
    return text
