"""Legal holds on backups. They lie in the repository, so they also bind a cluster that takes it over.

holds/NUMBER   sealed: the reason, as text
"""

from __future__ import annotations

import secrets

from dwd.base.errors import Corrupt, NotFound
from dwd.base.remarks import kept_remark
from dwd.dr.catalogue import gate
from dwd.dr.catalogue.opening import open_named
from dwd.dr.catalogue.withdrawal import settle
from dwd.dr.parts import DrParts
from dwd.dr.repository.core.values import Manifest, number_in, numbered
from dwd.dr.repository.reader import Reader
from dwd.dr.repository.repository import Repository


async def legal_hold(repository: Repository, manifest: Manifest) -> str:
    """Returns why a backup is held, or nothing. It asks for the file itself, because a listing may be incomplete."""
    path = numbered("holds", manifest.number)
    try:
        return (await repository.load(path)).decode() if await repository.target.exists(path) else ""
    except Corrupt:
        return "the reason cannot be read"


async def set_legal_hold(parts: DrParts, repo: str, backup: str, reason: str | None) -> None:
    """Holds a backup, or releases it where `reason` is None. A backup that is held keeps its first reason.

    Raises NotFound, InvalidArgument, and Busy during a prune.
    """
    if reason is not None:
        reason = kept_remark(reason, "backup.reason", required=True)
    repository = await open_named(parts, repo, writable=True)
    async with gate.visit(parts, repo, f"hold {secrets.token_hex(8)}"):
        if reason is None:
            async for hold in repository.target.files("holds/"):  # its manifest may be lost
                if backup == f"b{number_in(hold.path)}":
                    await repository.target.delete(hold.path)
                    return
            raise NotFound("backup.not_held", f"{backup[:40]!r} has no legal hold", hint="see `dwctl backup list`")
        await settle(parts, repo, repository)
        await repository.store(numbered("holds", (await Reader(repository).manifest(backup)).number), reason.encode())
