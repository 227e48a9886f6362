"""Helpers shared by the operations on users, keys, policies, groups and roles."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from dwd.api.admin import name_reuse
from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.rules import length_rule, pattern_rule
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey, CreateUser
from dwd.meta.core.control.iam.details import compute_digest
from dwd.meta.core.control.iam.entities import (
    CREATED,
    DISABLED,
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
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.iam.stored_policies import read_policy_to_store
from dwd.runtime.turns import run_in_steps

_NAME = register_field(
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


def build_checked_edit(
    kind: Entity, name: str, changes: Attributes, read: Attributes, verb: Verb = Verb.UPDATE
) -> IamEdit:
    """Returns an edit that fails with Conflict iam.changed unless the entity still has the attributes `read`."""
    return replace(build_edit(kind, name, changes, verb), expected=compute_digest(read))


async def commit_iam_edits(
    context: AdminContext, *edits: IamEdit, key: CreateAccessKey | None = None, user: CreateUser | None = None
) -> list[str]:
    """Commits IAM edits and waits until the local replica shows them. Raises the errors of ChangeIam.

    Returns the users whose default policy `_own-buckets` the edits have replaced.
    """
    for edit in edits:
        require_ordinary(edit.kind, edit.name)
    for role in [edit for edit in edits if edit.kind is Entity.ROLE]:
        if role.verb is Verb.DELETE:
            await name_reuse.prepare_deletion(context, ROLE + role.name)
        elif role.verb is Verb.CREATE:
            await name_reuse.prepare_creation(context, ROLE + role.name)
            reference = Entity.ROLE.reference(role.name)  # a merge can leave users whom a deleted role trusted
            trusted = context.meta.view.iam_names(Entity.USER, reference)
            edits = (*build_link_edits(Entity.USER, trusted, reference, present=False), *edits)
    if any(edit.kind is Entity.USER for edit in edits):
        await context.meta.refresh_view(deadline=context.deadline())
    replaced = sorted(set(own_buckets.list_replaced(context.meta.view, edits)))
    edits = (*edits, *(own_buckets.build_attachment(name, present=False) for name in replaced))
    await context.meta.control(ChangeIam(edits=edits, key=key, user=user), deadline=context.deadline())
    await context.meta.refresh_view(deadline=context.deadline())
    return replaced


async def read_entity(context: AdminContext, kind: Entity, name: str) -> Attributes:
    """Returns an entity's attributes, including every acknowledged change. Raises NotFound iam.not_found."""
    await context.meta.refresh_view(deadline=context.deadline())
    if not (attributes := context.meta.view.iam_attributes(kind, name)):
        raise not_found_error(kind, name)
    return attributes


def build_create_edit(context: AdminContext, kind: Entity, name: str, attributes: Attributes) -> IamEdit:
    """Returns the edit that creates an entity. Raises InvalidArgument iam.bad_name."""
    _NAME.check(name)
    return build_edit(kind, name, {CREATED: str(context.clock.unix_ms()), **attributes}, Verb.CREATE)


async def put_entity(context: AdminContext, kind: Entity, name: str, attributes: Attributes) -> None:
    """Creates the entity, or sets these attributes if it exists."""
    await context.meta.refresh_view(deadline=context.deadline())
    exists = context.meta.view.iam_attributes(kind, name)
    await commit_iam_edits(
        context, build_edit(kind, name, attributes) if exists else build_create_edit(context, kind, name, attributes)
    )


def encode_group_state(context: AdminContext, *, enabled: bool) -> dict[str, str]:
    """Returns the attributes that enable or disable a group. Raises InvalidArgument."""
    if not (enabled or stands_in_for_minio(context.meta.view)):
        message = "only a store that stands in for MinIO can disable a group"
        raise InvalidArgument("iam.invalid", message, hint="detach its policies instead")
    return {DISABLED: "" if enabled else YES}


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
