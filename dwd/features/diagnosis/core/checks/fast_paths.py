"""Whether each daemon has the fast paths of its Python, libraries, kernel and file systems."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from dwd.base.machine import Fallback
from dwd.base.units import first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.features.diagnosis.core.machine import Machine

_REINSTALL = "pip install --force-reinstall --no-deps --only-binary :all:"
_FILE_SYSTEM = "findmnt --target DIRECTORY # XFS and btrfs have it, from Linux 4.14 and glibc 2.26 on"
EFFECTS: Mapping[str, tuple[str, str]] = {
    Fallback.CACHED_READS: ("reads of cached data go through a thread", _FILE_SYSTEM),
    Fallback.FALLOCATE: ("space for the journal is reserved by writing zeros", _FILE_SYSTEM),
    Fallback.REFLINKS: ("the checks before an upgrade copy the databases", _FILE_SYSTEM),
    Fallback.DROP_CACHE: ("a scrub may verify the page cache instead of the disk", _FILE_SYSTEM),
    Fallback.GATHERED_WRITES: ("every write is copied once more", "apt-get install python3 # or another build"),
    Fallback.ERASURE_CODING: ("erasure coding takes several times as long", f"{_REINSTALL} pyeclib"),
    Fallback.CRC32C: ("the checksums of stored data are computed in Python", f"{_REINSTALL} google-crc32c"),
    Fallback.CRC64: ("the CRC64NVME checksums of uploads are computed in Python", f"{_REINSTALL} pyeclib"),
    Fallback.PROTOBUF: ("messages are encoded in Python", f"{_REINSTALL} protobuf"),
    Fallback.MALLOC_TRIM: ("freed memory goes back to the system late", "ldd --version # glibc 2.33 has it"),
    Fallback.TCP_INFO: ("a client that reads very slowly is taken for silent", "uname -r # Linux 4.1 has it"),
    Fallback.LANDLOCK: (
        "only a daemon that runs as root can hide its files from SQL queries",
        "cat /sys/kernel/security/lsm # Linux 5.13 has it, if this list names it",
    ),
}
"""What each fallback costs, and the command that helps."""
_OF_A_LATER_RELEASE = ("a fallback is in use", "dwctl upgrade status # a later release names it")


@check("fast-path", "A fast path is off", "The node uses a fallback, which is slower or does less.", Source.MACHINES)
def fast_path(facts: Facts) -> Iterator[DoctorFinding]:
    places: defaultdict[str, list[str]] = defaultdict(list)
    for machine in facts.machines:
        for name, place in _fallbacks(machine):
            places[name].append(place)
    for name, where in places.items():
        effect, command = EFFECTS.get(name, _OF_A_LATER_RELEASE)
        yield advice(name, f"it is off on {first_few(where)}, so {effect}", command)


def _fallbacks(machine: Machine) -> Iterator[tuple[str, str]]:
    """Yields each fallback that costs this node something, and where it is used."""
    for name in machine.fallbacks:
        yield name, machine.node
    for disk in machine.disks:
        unused = {Fallback.CACHED_READS, Fallback.DROP_CACHE} if disk.holds_log else {Fallback.REFLINKS}
        for name in disk.fallbacks:
            if name not in unused:
                yield name, f"{machine.node}:{disk.path}"


CHECKS = (fast_path,)
