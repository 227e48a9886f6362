"""The events that announcements about a node imply. Those of a maintenance are recorded by whoever keeps it."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base import subjects
from dwd.meta.core.absences import AbsenceKind, key_of
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.settings.table import stored_text
from dwd.meta.core.tx import Reader


def announce(reader: Reader, command: SetSetting) -> Iterator[RecordEvent]:
    """A failover is told when its notice comes and when it goes. A notice that takes another's place is no news."""
    for node, name in list(reader.rows("SELECT node, name FROM nodes")):
        about = (subjects.node(name),)
        if command.name == key_of(AbsenceKind.RELIEF, node) and command.value:
            yield RecordEvent(kind="failover.relieved", text=f"{name} hands over all that it leads", about=about)
        elif command.name != key_of(AbsenceKind.FAILOVER, node):
            continue
        elif not command.value:
            yield RecordEvent(kind="failover.ended", text=f"{name} leads and serves clients again", about=about)
        elif not stored_text(reader, command.name):
            yield RecordEvent(kind="failover.began", text=f"{name} gives up its leaderships and clients", about=about)
