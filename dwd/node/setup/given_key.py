"""Sets the access key that the variables of `dwd quickstart` or `dwd server` give.

Invariant: the variables act only if they have changed since this node's last start. So a restart never undoes a change
from another region or from dwctl. The keys that the former key made pass to the new one.
"""

import asyncio
import hashlib
import json
import secrets
from contextlib import suppress
from pathlib import Path

import structlog

from dwd.api.admin import deleted_keys, iam, users
from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import KEY_IMPORTS
from dwd.base.errors import Conflict, NotFound
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.ids import hex_id
from dwd.base.user_files import read_text
from dwd.meta.core.control.commands import CreateAccessKey
from dwd.meta.core.control.iam.details import PARENT
from dwd.meta.core.control.iam.entities import GENERATION, Entity, build_edit
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.net.keys.access_keys import AccessKey, encrypt_secret
from dwd.node.config.quickstart_variables import KEY_SECRET
from dwd.node.config.settings import Settings
from dwd.node.setup.initialise import FIRST_USER
from dwd.node.setup.quickstart import GIVEN_KEY_DIGEST, OPERATOR, read_env_key_id, record_env_key_id, write_key_files
from dwd.objects.iam.child_keys import build_parent_reference
from dwd.runtime.private_files import write_private

_HINT = f"put a new secret in {KEY_SECRET}, or for `dwd server` in MINIO_ROOT_PASSWORD"
_log = structlog.get_logger("dwd.node")


async def set_given_key(context: AdminContext, folder: Path, settings: Settings, key: AccessKey) -> None:
    """Applies the key if the variables have changed. Raises Conflict if its ID belongs to another user."""
    await context.meta.refresh_view(deadline=context.deadline())
    digest, is_current = await asyncio.to_thread(_compute_digest, context.cluster, key), False
    with suppress(NotFound):
        is_current = await users.matches_key_secret(context, key.id, key.secret)
    if not is_current and deleted_keys.is_revoked(context.meta.view, context.keyring(), key.id, key.secret):
        _log.warning("the key was not set up, because its secret was revoked", key=key.id, hint=_HINT)
        return
    if not await asyncio.to_thread(_is_key_of_last_start, folder, key, digest):
        await _replace_key(context, await asyncio.to_thread(read_env_key_id, folder), key, is_current=is_current)
    elif not is_current:
        _log.warning("the key in the variables is outdated, because it was changed elsewhere", key=key.id, hint=_HINT)
        return
    await asyncio.to_thread(_record_key, folder, settings, key, digest)


def note_given_key(cluster: str, folder: Path, settings: Settings, key: AccessKey) -> None:
    """Records the variables of a node that joins, so that its first start does not take them for a change."""
    _record_key(folder, settings, key, _compute_digest(cluster, key))


async def _replace_key(context: AdminContext, former_id: str, key: AccessKey, *, is_current: bool) -> None:
    """Stores the key with the limits and the children of the former one, in one command. It can be repeated."""
    view = context.meta.view
    own = {row.access_key: row for row in view.user_keys(FIRST_USER)}
    if key.id not in own and view.access_key(key.id).key is not None:
        raise Conflict("quickstart.key_taken", "the key in the variables is another user's", hint="choose another ID")
    replaced = [own[key_id] for key_id in dict.fromkeys((key.id, former_id)) if key_id in own]
    if is_current and not replaced[1:]:
        return
    limits = view.iam_attributes(Entity.KEY, replaced[0].access_key) if replaced else {}
    generation, parents = secrets.token_hex(8), {build_parent_reference(view, row.access_key) for row in replaced}
    children = [name for name in own if name != key.id and view.iam_attributes(Entity.KEY, name).get(PARENT) in parents]
    if is_disabled := any(row.standing is not Standing.ENABLED for row in replaced):
        _log.warning("the key is disabled, as the former one was", hint=f"run `dwctl key enable {key.id}`")
    for forget in await KEY_IMPORTS.load_active(context):
        await forget(context, key.id)
    await iam.commit_iam_edits(
        context,
        build_edit(Entity.KEY, key.id, {**limits, GENERATION: generation, PARENT: ""}),
        *(build_edit(Entity.KEY, child, {PARENT: f"{generation}:{key.id}"}) for child in children),
        key=CreateAccessKey(
            access_key=key.id,
            user=FIRST_USER,
            sealed_secret=encrypt_secret(context.keyring(), key),
            disabled=is_disabled,
            replace=key.id in own,
        ),
    )
    _audit_change(context, replaced, key.id)
    if former_id != key.id and former_id in own:
        await users.delete_access_key(context, former_id, revoke=False)  # the variables may be changed back


def _audit_change(context: AdminContext, replaced: list[AccessKeyRow], key_id: str) -> None:
    event = AuditEvent(
        at_ms=context.clock.unix_ms(),
        kind=Kind.ADMIN,
        outcome=Outcome.OK,
        action="node:SetKeyFromVariables",
        user=f"node/{hex_id(context.node)}",
        target=key_id,
        before=" ".join(row.access_key for row in replaced),
        after=key_id,
        detail="the node's variables have changed since its last start",
    )
    context.note_event(event)


def _compute_digest(cluster: str, key: AccessKey) -> str:
    return hashlib.pbkdf2_hmac("sha256", key.secret.encode(), f"{cluster} {key.id}".encode(), 100_000).hex()


def _is_key_of_last_start(folder: Path, key: AccessKey, digest: str) -> bool:
    """Compares with the owner's files if they exist, because release 1.5 writes only those, or else with the digest."""
    with suppress(OSError, ValueError, KeyError):
        last = json.loads(read_text(folder / OPERATOR / "s3.json"))
        return (key.id, key.secret) == (last["access_key"], last["secret_key"])
    with suppress(OSError):
        return read_text(folder / GIVEN_KEY_DIGEST) == digest
    return False


def _record_key(folder: Path, settings: Settings, key: AccessKey, digest: str) -> None:
    record_env_key_id(folder, key.id)
    write_key_files(folder, settings, key)
    with suppress(OSError):
        if read_text(folder / GIVEN_KEY_DIGEST) == digest:
            return
    write_private(folder / GIVEN_KEY_DIGEST, digest.encode())
