"""Detects that a node starts on another machine and at another address, so that it may be a copy.

The original may still run where no peer of the copy can reach it. If the copy voted, both sides could have a quorum.
Its Raft log therefore counts as unverified (`dwd.raft.core.unverified_tail`), until a majority of the other voters, or
all voters together, have confirmed it. The original cannot have a quorum then.

    identity_dir/machine   the node's address, then the hardware addresses of its network cards, separated by spaces

A container sees no cards, and often changes its address without being copied. There, the inode number of the identity
directory stands in for them, which changes when the files are copied.

Hazard: a copy that keeps the address, a network card or that number cannot be told from a restart.
"""

from pathlib import Path

from dwd.base.frozen import frozen
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.resources import ROOT, read_kernel_file


@frozen
class Machine:
    """Where a node runs: its advertised address, and the hardware addresses of the network cards."""

    address: str
    cards: frozenset[str]


def inspect_machine(address: str, identity_dir: Path, root: Path = ROOT) -> Machine:
    """Describes this machine. Bridges, tunnels and the interfaces of containers have no device, and do not count."""
    cards = (read_kernel_file(device.with_name("address")) for device in root.glob("sys/class/net/*/device"))
    return Machine(address=address, cards=frozenset(filter(None, cards)) or _describe_directory(identity_dir))


def has_moved(files: Files, paths: Paths, machine: Machine) -> bool:
    """Returns whether the node last ran at another address, and with none of this machine's network cards."""
    last = _load(files, paths)
    return bool(last.cards) and last.address != machine.address and last.cards.isdisjoint(machine.cards)


def record_machine(files: Files, paths: Paths, machine: Machine) -> None:
    """Records where the node runs. After a move, mark its log as unverified first. Raises StorageFailed."""
    if machine != _load(files, paths):
        files.write_durably(paths.machine, " ".join((machine.address, *sorted(machine.cards))).encode() + b"\n")


def _load(files: Files, paths: Paths) -> Machine:
    text = files.read(paths.machine).decode(errors="replace") if files.exists(paths.machine) else ""
    address, _, cards = text.strip().partition(" ")
    return Machine(address=address, cards=frozenset(cards.split()))


def _describe_directory(directory: Path) -> frozenset[str]:
    try:
        return frozenset({f"inode-{directory.stat().st_ino}"})
    except OSError:
        return frozenset()
