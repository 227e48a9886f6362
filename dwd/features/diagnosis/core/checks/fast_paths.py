"""Reports where a daemon uses a slower fallback because Python, a library, the kernel or a disk lacks a feature."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from dwd.base.machine import Fallback
from dwd.base.units import join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.features.diagnosis.core.machine import Machine

_REINSTALL = "pip install --force-reinstall --no-deps --only-binary :all:"
_FILE_SYSTEM = "findmnt --target DIRECTORY # supported by XFS and btrfs with Linux 4.14+ and glibc 2.26+"
EFFECTS: Mapping[str, tuple[str, str]] = {
    Fallback.CACHED_READS: ("reads of cached data go through a thread", _FILE_SYSTEM),
    Fallback.FALLOCATE: ("journal space is reserved by writing zeros", _FILE_SYSTEM),
    Fallback.REFLINKS: ("upgrade preflight checks make full copies of the databases", _FILE_SYSTEM),
    Fallback.DROP_CACHE: ("a scrub may verify the page cache instead of the disk", _FILE_SYSTEM),
    Fallback.GATHERED_WRITES: ("every write needs an extra copy", "apt-get install python3 # or another build"),
    Fallback.TLS: ("TLS takes about twice the CPU time", f"{_REINSTALL} aiofastnet"),
    Fallback.SHARED_OPENSSL: ("TLS takes more CPU time", "apt-get install python3 # then install dwd with it"),
    Fallback.ERASURE_CODING: ("erasure coding is several times slower", f"{_REINSTALL} pyeclib"),
    Fallback.CRC32C: ("checksums of stored data are computed in Python", f"{_REINSTALL} google-crc32c"),
    Fallback.CRC64: ("CRC64NVME checksums of uploads are computed in Python", f"{_REINSTALL} pyeclib"),
    Fallback.PROTOBUF: ("messages are encoded in Python", f"{_REINSTALL} protobuf"),
    Fallback.MALLOC_TRIM: ("freed memory is returned to the system late", "ldd --version # requires glibc 2.33"),
    Fallback.TCP_INFO: ("a client that reads very slowly is treated as unresponsive", "uname -r # requires Linux 4.1"),
    Fallback.LANDLOCK: (
        "only a daemon that runs as root can hide its files from SQL queries",
        "cat /sys/kernel/security/lsm # requires Linux 5.13 and landlock in this list",
    ),
}
"""Maps each fallback to a description of its drawback and a command to suggest to the operator."""
_UNKNOWN_FALLBACK = ("a fallback is in use", "dwctl upgrade status # a newer release reports the details")


@check(
    "fast-path",
    "A fast path is unavailable",
    "The node uses a fallback that is slower or has fewer features.",
    Source.MACHINES,
)
def fast_path(facts: Facts) -> Iterator[DoctorFinding]:
    places: defaultdict[str, list[str]] = defaultdict(list)
    for machine in facts.machines:
        for name, place in _list_fallbacks(machine):
            places[name].append(place)
    for name, where in places.items():
        effect, command = EFFECTS.get(name, _UNKNOWN_FALLBACK)
        yield advice(name, f"unavailable on {join_first_few(where)}, so {effect}", command)


def _list_fallbacks(machine: Machine) -> Iterator[tuple[str, str]]:
    """Yields the name and location of each fallback that affects this node. The location is the node or a directory."""
    for name in machine.fallbacks:
        yield name, machine.node
    for disk in machine.disks:
        unused = {Fallback.CACHED_READS, Fallback.DROP_CACHE} if disk.holds_log else {Fallback.REFLINKS}
        for name in disk.fallbacks:
            if name not in unused:
                yield name, f"{machine.node}:{disk.path}"


CHECKS = (fast_path,)
