"""Runs the PostgreSQL commands FETCH and MOVE on a cursor, which can only move forward.

A cursor is implemented as a named portal, which is the protocol's term for a statement with bound parameters.

Source: PostgreSQL manual, "DECLARE", "FETCH" and "MOVE".
"""

from __future__ import annotations

import sys
from collections.abc import Mapping

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.postgres.core import backend
from dwd.features.sql.postgres.core.commands import Command, Verb
from dwd.features.sql.postgres.core.portals import Portal, Steps


def fetch(command: Command, portal: Portal, cursor: Portal, settings: Mapping[str, str], rows_max: int) -> Steps[None]:
    """Runs FETCH or MOVE on `cursor`.

    `portal` is the portal that executes the FETCH or MOVE command itself. It is suspended after `rows_max` rows. A
    `rows_max` of 0 means no limit.
    """
    sends = command.verb is Verb.FETCH
    skipped, count = _parse_direction(command, cursor.position - portal.position)
    if sends:
        yield from cursor.use_formats(portal.binary, settings)
        portal.prepared.require_described_types((yield from cursor.start(settings)))
    else:
        yield from cursor.start(settings)
    if not portal.position:
        yield from cursor.consume_rows(skipped, send=False)
    count -= portal.position
    suspends = sends and 0 < rows_max < count
    taken = yield from cursor.consume_rows(rows_max if suspends else count, send=sends)
    portal.position += taken
    if not (sends or count):
        taken = int(cursor.position > 0 and not cursor.past_end)  # MOVE 0 tells whether the cursor is on a row
    yield backend.SUSPENDED if suspends and taken == rows_max else backend.encode_command_complete(command.verb, taken)


def _parse_direction(command: Command, position: int) -> tuple[int, int]:
    """Returns how many rows to skip, and how many to take after them."""
    skipped = 0
    match (command.value or "next").replace("first", "absolute 1").split():
        case ["next" | "forward"]:
            count = 1
        case ["all"] | ["forward", "all"]:
            count = sys.maxsize
        case ["absolute" | "relative" as origin, number]:
            ahead = int(number) - (position if origin == "absolute" else 0)
            skipped, count = max(ahead - 1, 0), min(ahead, 1)
        case [number] | ["forward", number] if number[-1].isdigit():
            count = int(number)
        case _:
            count = -1
    # To fetch no rows means to fetch the current one again.
    if count < 0 or (count == 0 and position and command.verb is Verb.FETCH):
        raise Failure.NOT_SUPPORTED.error(
            "a cursor can only move forward", hint="declare it again to read earlier rows"
        )
    return skipped, count
