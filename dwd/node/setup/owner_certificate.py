"""Renews the certificate of a quickstart store's owner, which expires if dwctl is not used for a month.

That grants nothing new: the certificate lies beside the node's key, with which anybody can run `dwd operator-issue`.
"""

import asyncio
from pathlib import Path

import structlog

from dwd.api.admin.context import AdminContext
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.user_files import read_keys
from dwd.meta.core.control.rows import Standing
from dwd.net.pki import identity as identities
from dwd.net.pki.credentials import check_key_matches
from dwd.net.pki.peers import load_certificate, parse_identity
from dwd.net.pki.renewal import RENEW_AT, get_validity_period
from dwd.node.config.settings import Settings
from dwd.node.identity.operator_issue import issue_operator_certificate
from dwd.node.setup.quickstart import OPERATOR

_log = structlog.get_logger("dwd.node")


def find_due_certificate(folder: Path, clock: Clock) -> bytes | None:
    """Returns the owner's certificate if it needs renewing, and its key is still in the store's directory."""
    try:
        certificate = read_keys(folder / OPERATOR / "operator.pem")
        check_key_matches(certificate, read_keys(folder / OPERATOR / "operator.key"))
        life = get_validity_period(load_certificate(certificate))
    except OSError, DwError:
        return None
    is_due = (life.ends_unix_ms - clock.unix_ms()) * RENEW_AT < life.ends_unix_ms - life.begins_unix_ms
    return certificate if is_due else None


async def renew_owner_certificate(folder: Path, settings: Settings, context: AdminContext) -> None:
    """Renews the certificate if that is due, unless its operator was revoked or got another key. Logs failures."""
    certificate = await asyncio.to_thread(find_due_certificate, folder, context.clock)
    if certificate is None:
        return
    try:
        owner = parse_identity(certificate, identities.load(settings.node.identity_dir, clock=context.clock).cluster_id)
        await context.meta.refresh_view(deadline=context.deadline())
        for row in context.meta.view.operators().operators:
            if (row.name, row.key, row.standing) == (owner.name, owner.key, Standing.ENABLED):
                await issue_operator_certificate(settings, row.name, "", folder / OPERATOR, clock=context.clock)
    except DwError as error:
        _log.warning("cannot renew the certificate for dwctl", error=error.message, hint="run `dwd operator-issue`")
