"""Sets up a running quickstart store: runs `dwctl apply` on a file, then sets the key, buckets and webhooks.

The file is applied first, so that nothing has changed yet if it turns out to be invalid. Every step may be repeated.
"""

import asyncio
import json
import shutil
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import structlog

from dwd.api.admin import remotes
from dwd.api.admin.context import AdminContext
from dwd.base.errors import AlreadyExists, Conflict, DwError, InvalidArgument, Unavailable
from dwd.base.exits import Exit, exit_code
from dwd.base.notifications import MINIO_WEBHOOK
from dwd.node.config.quickstart_variables import APPLY
from dwd.node.config.settings import Settings
from dwd.node.identity.operator_issue import issue_operator_certificate
from dwd.node.setup.desired_state import ANONYMOUS_ACTIONS, DesiredState
from dwd.node.setup.given_key import set_given_key
from dwd.node.setup.initialise import FIRST_USER
from dwd.node.setup.minio_volumes import BUCKET_MARK, find_bucket_directories, list_names
from dwd.node.setup.owner_certificate import renew_owner_certificate
from dwd.node.setup.quickstart import BUCKET_MARKS
from dwd.objects.values import Caller
from dwd.regions.approval_delay import read_delay_seconds
from dwd.runtime.worker import Progress

OPERATOR_NAME = "quickstart"
RETRY_SECONDS_MAX = 60
_WEBHOOK_AUTHOR = "dwd server"
_CLIENT = "dwctl"
"""The client's package name. The client runs as a subprocess, and the daemon never imports it."""
_TEMPORARY = (Exit.UNAVAILABLE, Exit.OUTCOME_UNKNOWN)

_log = structlog.get_logger("dwd.node")


async def provision(folder: Path, settings: Settings, desired: DesiredState, context: AdminContext) -> None:
    """Applies the desired state to the running store.

    It retries while the cluster is unavailable or full, so that the cluster can be repaired meanwhile. All other errors
    are raised.
    """
    await renew_owner_certificate(folder, settings, context)
    retry_seconds, folders = 1, _BucketFolders(context, desired.volumes, folder)
    while True:
        try:
            if desired.file is not None:
                await _apply_file(context, settings, desired.file, folder / ".apply")
            if desired.key is not None:
                await set_given_key(context, folder, settings, desired.key)
            await _create_buckets(context, desired.buckets, dict(desired.anonymous))
            if desired.volumes:
                _ = await folders.work()
            if desired.webhooks is not None:
                await _set_webhooks(context, desired.webhooks)
        except DwError as error:
            if exit_code(error) not in _TEMPORARY:
                raise
            _log.warning(
                "cannot set up the store yet",
                error=error.message,
                retry_seconds=retry_seconds,
                hint="if this lasts, see `dwctl status`",
            )
            await asyncio.sleep(retry_seconds)
            retry_seconds = min(2 * retry_seconds, RETRY_SECONDS_MAX)
        else:
            break
    if desired.volumes:
        context.workers.add(folders)


class _BucketFolders:
    """A worker that creates a bucket for each directory that appears in the volumes of `dwd server`.

    It marks the directory, so that a bucket that is deleted later stays deleted.
    """

    name = "server.bucket_folders"
    idle_seconds = 1.0

    def __init__(self, context: AdminContext, volumes: Sequence[Path], store: Path) -> None:
        self._context, self._volumes, self._spare_marks = context, volumes, store / BUCKET_MARKS
        self._seen: set[Path] = set()

    async def work(self) -> Progress:
        present = set(await asyncio.to_thread(find_bucket_directories, self._volumes))
        if new := sorted(present - self._seen):
            await _create_buckets(self._context, await asyncio.to_thread(self._list_unmarked, new), {})
            await asyncio.to_thread(self._mark, new)
        self._seen = present
        return Progress.IDLE

    def _list_unmarked(self, folders: Sequence[Path]) -> list[str]:
        marked = list_names(self._spare_marks)
        return [path.name for path in folders if path.name not in marked and BUCKET_MARK not in list_names(path)]

    def _mark(self, folders: Sequence[Path]) -> None:
        for folder in folders:
            if set(list_names(folder)) - {BUCKET_MARK}:
                _log.warning("the files in a bucket's folder are not served", folder=str(folder), hint="upload them")
            with suppress(OSError):
                if not folder.is_mount():  # it may outlive the store's volume on purpose
                    (folder / BUCKET_MARK).touch()
            if BUCKET_MARK not in list_names(folder):
                with suppress(OSError):
                    (self._spare_marks / folder.name).mkdir(parents=True, exist_ok=True)


async def _apply_file(context: AdminContext, settings: Settings, file: Path, operator_dir: Path) -> None:
    """Runs `dwctl apply` with a newly issued certificate.

    The store owner's certificate is not used, because it may have expired or been moved.
    """
    await asyncio.to_thread(shutil.rmtree, operator_dir, ignore_errors=True)
    try:
        await issue_operator_certificate(settings, OPERATOR_NAME, "admin", operator_dir, clock=context.clock)
        status = await _run_dwctl("apply", "-f", str(file), "--context", str(operator_dir))
    finally:
        await asyncio.to_thread(shutil.rmtree, operator_dir, ignore_errors=True)
    if status in _TEMPORARY:
        raise Unavailable("quickstart.apply_unfinished", f"applying {file} did not finish")
    if status == Exit.SAFETY_REFUSED and read_delay_seconds(context.meta.view):  # a stopped store approves nothing
        _log.warning("the file was not applied", file=str(file), hint="run `dwctl apply` yourself to request approval")
    elif status != Exit.DONE:
        hint = f"correct the error above, or unset {APPLY} to start without the file"
        raise InvalidArgument("quickstart.apply", f"cannot apply {file}", hint=hint)


async def _run_dwctl(*arguments: str) -> int:
    """Runs dwctl and returns its exit code. Ctrl-C reaches only the daemon, which then cancels this call."""
    command = (sys.executable, "-P", "-m", f"{_CLIENT}.main", *arguments)
    child = await asyncio.create_subprocess_exec(*command, stdin=asyncio.subprocess.DEVNULL, start_new_session=True)
    try:
        return await child.wait()
    finally:
        with suppress(ProcessLookupError):
            child.kill()
        await child.wait()


async def _set_webhooks(context: AdminContext, webhooks: tuple[remotes.RemoteSpec, ...]) -> None:
    """Stores the targets, and removes those that only an earlier start asked for. Other remotes stay as they are."""
    names = {webhook.name for webhook in webhooks}
    for remote in await remotes.list_remotes(context):
        if remote.name in names and remote.access_key != MINIO_WEBHOOK:
            message = f"the remote {remote.name} exists, and is not a webhook for MinIO's events"
            raise Conflict("server.remote_taken", message, hint="give the webhook's variables another suffix")
        if remote.name not in names and remote.changed_by == _WEBHOOK_AUTHOR:
            try:
                await remotes.remove_remote(context, remote.name, by=_WEBHOOK_AUTHOR)
            except Conflict as error:
                _log.warning(
                    "a webhook without variables stays in use",
                    remote=remote.name,
                    error=error.message,
                    hint="see `dwctl remote list`",
                )
    for webhook in webhooks:
        await remotes.set_remote(context, webhook, by=_WEBHOOK_AUTHOR)


async def _create_buckets(context: AdminContext, names: Sequence[str], anonymous: Mapping[str, str]) -> None:
    await context.meta.refresh_view(deadline=context.deadline())
    owner = Caller(user=FIRST_USER, access_key="", admin=True)
    for name in names:
        if context.meta.view.bucket(name) is None:
            with suppress(AlreadyExists):
                await context.objects.create_bucket(owner, name, deadline=context.deadline())
                if actions := ANONYMOUS_ACTIONS[anonymous.get(name, "none")]:
                    policy, deadline = _render_public_policy(name, actions), context.deadline()
                    await context.objects.access.set_policy(owner, name, policy, may_unblock=True, deadline=deadline)


def _render_public_policy(bucket: str, actions: Sequence[str]) -> bytes:
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": ["*"]},
        "Action": [f"s3:{action}" for action in actions],
        "Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"],
    }
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()
