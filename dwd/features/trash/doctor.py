"""Advises stores from before the trash to switch it on, and tells `dwctl doctor` which space the trash holds."""

from collections.abc import Iterator
from dataclasses import replace

from dwd.base.settings.keys import Scope
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check
from dwd.features.diagnosis.core.facts import Facts
from dwd.features.diagnosis.core.machine import Disk, Machine
from dwd.features.trash.disks import LocalDisks
from dwd.meta.trash.settings import OFF, TRASH_PERIOD

SOURCE = "trash_off"


async def _is_trash_off(context: FeatureContext) -> bool:
    return TRASH_PERIOD.resolve(context.meta.view.topology(), Scope()).value == OFF


@check(
    "no-trash",
    "The trash is off",
    "Without versioning or a backup, a deleted or overwritten object cannot be restored.",
    SOURCE,
)
def check_trash(facts: Facts) -> Iterator[DoctorFinding]:
    if facts.of_features.get(SOURCE):
        command = "dwctl settings set trash.period 7d # it uses only space that writes do not need"
        yield advice("cluster", "trash.period is off", command)


def count_trash_as_free(context: FeatureContext, machine: Machine) -> Machine:
    disks = context.get(LocalDisks)

    def add_trash(disk: Disk) -> Disk:
        trash = disks.metadata.trash if disk.holds_log else disks.trash_by_path.get(disk.path, 0)
        return replace(disk, free=min(disk.total, disk.free + trash))

    return replace(machine, disks=tuple(map(add_trash, machine.disks)))


CHECKS = FeatureChecks(checks=(check_trash,), after="metadata-copy", sources={SOURCE: _is_trash_off})
