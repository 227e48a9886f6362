"""Reports where a daemon uses a slower fallback, because it lacks a feature of its platform or a bulk socket."""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from dwd.base.machine import Fallback
from dwd.base.units import counted, join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, warning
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


@check(
    "bulk-fallback",
    "Object data between nodes has fallen back to gRPC",
    "That data takes more CPU time, and passes through the receiving daemon, which can use only one core.",
    Source.MACHINES,
)
def bulk_fallback(facts: Facts) -> Iterator[DoctorFinding]:
    streams: defaultdict[tuple[str, str], dict[str, int]] = defaultdict(dict)
    for machine in facts.machines:
        for fallback in machine.bulk_fallbacks:
            if fallback.cause == "own-limit":
                streams[machine.node, fallback.cause][fallback.peer] = fallback.streams
            else:
                streams[fallback.peer, fallback.cause][machine.node] = fallback.streams
    for (node, cause), by_other_node in streams.items():
        direction = "to" if cause == "own-limit" else "from"
        traffic = f"{counted(sum(by_other_node.values()), 'stream')} {direction} {join_first_few(list(by_other_node))}"
        reason, command = _explain_bulk_fallback(facts, node, cause)
        yield warning(node, f"no bulk socket for {traffic}: {reason}", command)


def _explain_bulk_fallback(facts: Facts, node: str, cause: str) -> tuple[str, str]:
    """Returns a description of the cause, which lies with `node`, and the command to suggest."""
    machine = next((machine for machine in facts.machines if machine.node == node), None)
    limit = f" of {machine.bulk_sockets_max:,}" if machine else ""
    show = f"dwctl config show {node}"
    return {
        "port": ("its bulk port cannot be reached", f"{show} # set [rpc] bulk_port, and open it in the firewall"),
        "mode": ("[rpc] bulk has another value there", f"{show} # give [rpc] bulk the same value on all nodes"),
        "route": ("it cannot be reached directly", "dwctl node links"),
        "own-limit": ("it has opened as many as it may", f"systemctl edit dwd # on {node}: double LimitNOFILE"),
        "peer-limit": (f"it has reached its limit{limit}", f"{show} # raise [rpc] bulk_sockets_max, and restart it"),
    }.get(cause, (cause, _UNKNOWN_FALLBACK[1]))


CHECKS = (fast_path, bulk_fallback)
