"""A group on a real database, which migrations are tried on."""

import shutil
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import apsw

from dwd.base.errors import Conflict, DwError
from dwd.base.ids import GroupId, stamp_ms
from dwd.meta.core.apply import Command, RegisterSession
from dwd.meta.core.migrations.commands import GetLedger, Ledger, SetVersion
from dwd.meta.core.migrations.steps import Stepper
from dwd.meta.core.versions import Versions
from dwd.meta.store.generations import Generations
from dwd.meta.store.state_hash import LOCAL_TABLES
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.meta_group import CLUSTER, Group, content_hash

BATCH_ROWS = 12


class Subject(Group):
    """Use it in a `with` block."""

    def __init__(self, directory: Path, group: GroupId, known: Versions, *, vfs: str = "") -> None:
        super().__init__(directory, group, versions=known, vfs=vfs)
        self.known = known

    def __enter__(self) -> Subject:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @classmethod
    def of_release(cls, directory: Path, group: GroupId, known: Versions) -> Subject:
        """Opens a database that a real daemon has left."""
        with closing(apsw.Connection(str(Generations(directory, OsFiles()).live()))) as connection:
            connection.execute("UPDATE position SET cluster = ?", (CLUSTER,))
        made = cls(directory, group, known)
        position = made.machine.position()
        made.now_ms = stamp_ms(position.stamp) + 1
        made.machine.apply([made.entry(RegisterSession(), sequence=position.index)])
        return made

    def killed(self, directory: Path, known: Versions | None = None, *, vfs: str = "") -> Subject:
        """Returns what a daemon finds that starts on these files as they lie now. This one goes on."""
        shutil.copytree(self.directory, directory, ignore=shutil.ignore_patterns("*-shm"))
        made = Subject(directory, self.group, known or self.known, vfs=vfs)
        made.sequence, made.now_ms = self.sequence, self.now_ms
        return made

    def send_all(self, commands: Iterable[Command]) -> None:
        """Applies them in one batch. Raises the first refusal."""
        entries = []
        for after, command in enumerate(commands):
            self.sequence += 1
            entries.append(self.entry(command, after=after))
        for outcome in self.machine.apply(entries):
            if isinstance(outcome, DwError):
                raise outcome

    def climb(self, version: int) -> None:
        """Raises the version alone, which is all that a group without rows needs."""
        if steps := [SetVersion(version=one + 1) for one in range(self.machine.version(), version)]:
            self.send_all(steps)

    def ledger(self) -> Ledger:
        return self.ask(GetLedger())

    def steps_to(self, version: int, *, batch_rows: int = BATCH_ROWS) -> Iterator[Command]:
        """Does as the job does, and yields each command once it is applied. Raises what the last one earned."""
        stepper = Stepper(self.known, version, batch_rows=batch_rows, by="ann")
        while command := stepper.next(self.ledger()):
            try:
                self.send(command)
                stepper.record_success()
            except Conflict as error:
                if not stepper.shrink_failed_batch(command, error):
                    raise
            yield command

    def take_to(self, version: int, *, batch_rows: int = BATCH_ROWS) -> int:
        """Returns how many entries that took."""
        return sum(1 for _ in self.steps_to(version, batch_rows=batch_rows))

    def content(self, *without: str) -> tuple[int, list[Any], str]:
        """Returns the version, the schema and a hash of the rows: all but what depends on the length of the log."""
        rows = content_hash(self.machine.live.path, without=(*LOCAL_TABLES, "sessions", *without))
        return self.machine.version(), self.sql("SELECT name, sql FROM sqlite_schema ORDER BY name"), rows

    def is_sound(self) -> bool:
        """Returns whether the state hash that was kept along the way is that of the rows."""
        while not (step := self.machine.scan(10_000)).finished:
            continue
        return step.found is None
