"""A release directory whose slots hold scripted daemons."""

import json
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from dwd.base.releases import Release
from dwd.features.upgrade.slots.link import ActiveLink
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory

OLD, NEW, NEXT = Release(1, 0, 0), Release(1, 1, 0), Release(2, 0, 0)
SCRIPT = Path(__file__).parents[4] / "support" / "fakes" / "scripted_daemon.py"


@dataclass
class Machine:
    release_dir: ReleaseDirectory
    link: ActiveLink
    identity: Path

    def add(self, release: Release) -> None:
        slot = self.release_dir.locate_slot(release)
        slot.python.parent.mkdir(parents=True)
        slot.python.write_text(f'#!/bin/sh\nexec {sys.executable} -IS {SCRIPT} {slot.path} "$@"\n')
        slot.python.chmod(0o755)
        self.behave(release, "well")
        self.finds(release)

    def finds(self, release: Release, *faults: object) -> None:
        """Sets what the release answers when it is examined."""
        told = {"series": release.series, "follows": "1.1", "version": 19, "faults": faults}
        self.answer(release, "check-config" if release == OLD else "examine", told)

    def behave(self, release: Release, behaviour: str) -> None:
        scratch = self.release_dir.root / "behaviour"
        scratch.write_text(behaviour)
        scratch.replace(self.release_dir.locate_slot(release).path / "behaviour")

    def answer(self, release: Release, command: str, document: object) -> None:
        (self.release_dir.locate_slot(release).path / f"{command}.json").write_text(json.dumps(document))

    def steps(self) -> list[str]:
        return [line.rpartition(" ")[0] for line in self._journal()]

    def pid(self) -> int:
        """Returns the process that was last told to go."""
        return int([line for line in self._journal() if " went " in line][-1].split()[2])

    def _journal(self) -> list[str]:
        journal = self.release_dir.root / "journal"
        return journal.read_text().splitlines() if journal.exists() else []


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    release_dir = ReleaseDirectory(tmp_path / "slots")
    made = Machine(release_dir, ActiveLink(tmp_path / "identity" / "slot", release_dir), tmp_path / "identity")
    made.add(OLD)
    made.add(NEW)
    return made
