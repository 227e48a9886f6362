"""Models the visible and durable state of files and directory entries, to simulate power loss."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from dwd.base.clock import Rng
from dwd.base.frozen import frozen

SECTOR_BYTES = 512


@frozen
class Write:
    offset: int
    content: bytes


@frozen
class Resize:
    length: int


@dataclass(slots=True, kw_only=True, eq=False)
class Inode:
    """A file's content: `seen` by reads, and `durable` on the device. `unsynced` lists the changes in between."""

    seen: bytearray = field(default_factory=bytearray)
    durable: bytearray = field(default_factory=bytearray)
    unsynced: list[Write | Resize] = field(default_factory=list)
    has_lost_pages: bool = False


@frozen
class NameChange:
    """An atomic directory change that adds `links` and removes `unlinks`."""

    directories: frozenset[Path]
    links: tuple[tuple[Path, Inode], ...] = ()
    unlinks: tuple[Path, ...] = ()


def apply_names(names: dict[Path, Inode], change: NameChange) -> None:
    for path in change.unlinks:
        _ = names.pop(path, None)
    names.update(change.links)


def apply_content(content: bytearray, change: Write | Resize) -> None:
    match change:
        case Write():
            if change.offset > len(content):
                content.extend(bytes(change.offset - len(content)))
            content[change.offset : change.offset + len(change.content)] = change.content
        case Resize():
            if change.length < len(content):
                del content[change.length :]
            else:
                content.extend(bytes(change.length - len(content)))


def after_power_loss(inode: Inode, rng: Rng) -> bytearray:
    """Returns the file's content after a simulated power loss.

    The synced content always survives. A random choice keeps none, all, a prefix or a subset of the unsynced sectors.
    """
    content = bytearray(inode.durable)
    mode = rng.below(4)
    pieces = [piece for change in inode.unsynced for piece in split_into_sectors(change)]
    if mode == 0:
        return content
    if mode == 2:
        pieces = pieces[: rng.below(len(pieces) + 1)]
    for piece in pieces:
        if mode != 3 or rng.below(2):
            apply_content(content, piece)
    return content


def split_into_sectors(change: Write | Resize) -> Sequence[Write | Resize]:
    if isinstance(change, Resize):
        return [change]
    pieces: list[Write] = []
    start = 0
    while start < len(change.content):
        end = min(len(change.content), start + SECTOR_BYTES - (change.offset + start) % SECTOR_BYTES)
        pieces.append(Write(offset=change.offset + start, content=change.content[start:end]))
        start = end
    return pieces
