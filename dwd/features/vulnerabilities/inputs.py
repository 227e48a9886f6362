"""Loads the input files and the security advisories for a vulnerability scan. Both the nodes and dwctl use it."""

import asyncio
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.parse_limits import count_values
from dwd.base.units import MIB
from dwd.base.user_files import read_text
from dwd.features.vulnerabilities.core import database
from dwd.features.vulnerabilities.core.ignores import Ignore, read_ignores
from dwd.features.vulnerabilities.core.matcher import to_utc_date
from dwd.features.vulnerabilities.core.values import AdvisorySet, Component
from dwd.features.vulnerabilities.online.lookup import Online, ask

TEXT_BYTES_MAX = 16 * MIB
PARTS_MAX = 200_000
"""The most lines, and the most JSON values. A lock file with hashes has about 30 lines for each package."""


@frozen
class Offline:
    """An advisory database file, and the public key (in hex) that verifies its signature."""

    path: Path
    public_key: str
    days_max: int


async def load_advisories(source: Offline | Online, components: Sequence[Component], now_unix_ms: int) -> AdvisorySet:
    """Loads the advisories for the components. If the source fails, the result is marked as incomplete.

    Raises InvalidArgument for a malformed public key.
    """
    if isinstance(source, Online):
        return await ask(source, components)
    return await asyncio.to_thread(_query_offline_database, source, components, now_unix_ms)


def read_input_file(path: Path) -> str:
    """Reads a text file. Raises InvalidArgument advisories.file."""
    try:
        text = read_text(path, bytes_max=TEXT_BYTES_MAX)
    except OSError as error:
        message = f"cannot read {path}: {error.strerror}"
        raise InvalidArgument("advisories.file", message, hint="check the path and its permissions") from None
    if max(text.count("\n"), count_values(text)) > PARTS_MAX:
        message = f"{path} has more than {PARTS_MAX:,} lines or values"
        raise InvalidArgument("advisories.file", message, hint="check that this is the right file")
    return text


def load_ignore_file(path: Path | None, now_unix_ms: int) -> tuple[Ignore, ...]:
    """Reads the ignore file, if there is one. Raises InvalidArgument."""
    return read_ignores(read_input_file(path), str(path), to_utc_date(now_unix_ms)) if path else ()


def _query_offline_database(source: Offline, components: Sequence[Component], now_unix_ms: int) -> AdvisorySet:
    """Looks up the components in the offline database. An unusable database marks the result as incomplete."""
    if not source.public_key:
        return AdvisorySet(
            doubts=(f"the database {source.path} was not used: no public key was specified to verify it",)
        )
    key = database.parse_public_key(source.public_key)
    try:
        with source.path.open("rb") as stream:
            lines = iter(partial(stream.readline, database.LINE_BYTES_MAX), b"")
            return database.look_up_advisories(
                lines, key, components, now_unix_ms=now_unix_ms, days_max=source.days_max
            )
    except (OSError, Corrupt) as error:
        why = error.message if isinstance(error, Corrupt) else str(error.strerror).lower()
        return AdvisorySet(doubts=(f"the database {source.path} was not used: {why}",))
