"""Calls the admin API methods and looks up the webhooks that runbook steps name, for both real runs and dry runs."""

import asyncio
import re
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from typing import Any

from dwd.base.errors import DeadlineExceeded, DwError, NotFound, OutcomeUnknown
from dwd.features.runbooks.core.admin_port import Actor, AdminPort
from dwd.features.runbooks.core.interpreter import Task
from dwd.features.runbooks.core.model import Action
from dwd.features.runbooks.core.secrecy import conceal_secrets, mask_secrets, reveal_secrets
from dwd.meta.core.fencing import Fence
from dwd.meta.fence_scope import use_fencing_token
from dwd.objects.notifications.webhook import Webhook

CALL_SECONDS = 60.0
Webhooks = Callable[[str], Webhook | None]


async def call(
    admin: AdminPort, actor: Actor, task: Task, secrets: Mapping[str, str], fence: Fence | None = None
) -> tuple[Any, dict[str, str]]:
    """Calls the step's admin method, and returns the response and the secrets found in it.

    In the response, each secret is replaced by a placeholder. Raises the method's errors, and DeadlineExceeded.
    """
    step, new_secrets = task.step, dict[str, str]()
    try:
        async with asyncio.timeout((step.action is Action.DO and step.timeout_ms / 1000) or CALL_SECONDS):
            with use_fencing_token(fence) if fence else nullcontext():
                answer = await admin.call(actor, step.verb, reveal_secrets(task.input, secrets))
    except TimeoutError:
        raise DeadlineExceeded("runbook.timeout", f"{step.verb} timed out") from None
    except DwError:
        raise
    except Exception as error:  # noqa: BLE001 - a defect of one method must not keep the run from being undone
        raise OutcomeUnknown(
            "runbook.defect", f"{step.verb} failed with an internal error: {type(error).__name__}"
        ) from None
    return conceal_secrets(answer, task.path, new_secrets), new_secrets


def webhook_of(task: Task, webhooks: Webhooks) -> Webhook | None:
    """Returns the webhook of a notification step, or None if the step only logs.

    A step never contains a URL. It names a remote, which is a server registered with `dwctl remote add`. Raises
    NotFound if that remote is unknown.
    """
    if not (name := str(task.input["to"])):
        return None
    webhook = webhooks(name) if re.fullmatch(r"[\w.-]+(/[\w-][\w.-]*)*", name, re.ASCII) else None
    if webhook is None:
        raise NotFound(
            "runbook.no_webhook", f"{name[:64]!r} does not refer to a known remote", hint="see `dwctl remote add`"
        )
    return webhook


def format_step_error(error: DwError, secrets: Mapping[str, str]) -> str:
    """Formats an error and its hint, with secrets masked."""
    return mask_secrets(f"{error.message}; {error.hint}" if error.hint else error.message, secrets)
