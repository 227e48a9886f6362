"""Holds the known addresses of the cluster's nodes, including this one, and keeps them across restarts.

A file stores the address that this node announces. It also stores the addresses that other nodes announced (hints),
until the control Raft group has committed them. An incarnation is an announcement's version number: the higher one
wins.

    identity_dir/addresses.json   {"own": {"address": "host:port", "incarnation": 3}, "hints": {node: {...}, ...}}

A damaged or missing file only delays discovery. The node then derives a new incarnation from the clock, and learns the
other addresses from its peers again.
"""

import asyncio
import json
import secrets
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id, parse_hex_id
from dwd.net.discovery.core.hints import INCARNATION_MAX, Hint, Hints, build_own_hint, supersede_hint
from dwd.net.discovery.ports import GossipReply
from dwd.runtime.files import Files

HINTS_MAX = 1_000
"""The most hints that are loaded from the file. It is the maximum number of nodes in a cluster."""
HEARD_MAX = 256
"""The maximum number of addresses in one gossip reply. If more are known, successive replies rotate through them."""
REMEMBERED_SECONDS = 360.0
"""How long a sighting counts. It exceeds the five minutes that Kubernetes waits at most before a restart."""
_log = structlog.get_logger("dwd.addresses")


class AddressTable:
    """The known node addresses, used on one event loop.

    The callback `on_learned` runs whenever another node announces a changed address. The daemon sets it to wake
    `Finder`.
    """

    def __init__(self, node: NodeId, files: Files, path: Path, clock: Clock) -> None:
        self.node = node
        self._files = files
        self._path = path
        self._clock = clock
        remembered = load(files, path, node)
        self._previous = remembered.own
        self.own: Hint | None = None
        """The hint that this node announces, or None until it listens."""
        self.hints = Hints(node, remembered.hints)
        self._written = remembered
        self._next = 0
        self.on_learned: Callable[[], None] = lambda: None
        self.has_leader: Callable[[], bool] = lambda: False
        """Returns whether this node is in contact with the control group's leader. `Finder` sets it."""
        self.instance = secrets.randbits(64)
        """Tells this daemon from a twin, which has the same certificate and files."""
        self.twins = TwinSightings(clock)

    @property
    def is_committed(self) -> bool:
        """Whether this node's copy of the control state has the address that it announces."""
        return self.own is not None and self.hints.get_committed_address(self.node) == self.own.address

    @property
    def previous_address(self) -> str:
        """Returns this node's address in its last run, or "" if it never ran."""
        return "" if self._previous is None else self._previous.address

    def set_own_address(self, address: str) -> None:
        """Sets this node's address."""
        self.own = build_own_hint(self._previous, self.node, address, self._clock.unix_ms())
        if self.own != self._previous and self._previous is not None:
            _log.info("this node's address changed", address=address, before=self._previous.address)

    def handle_announcement(self, word: Hint) -> GossipReply:
        """Handles another node's announcement, and returns the reply."""
        self.record_announcement(word)
        heard = self.hints.list_hints()
        if len(heard) > HEARD_MAX:
            start = self._next % len(heard)
            self._next = start + HEARD_MAX
            heard = (*heard[start:], *heard[:start])[:HEARD_MAX]
        return GossipReply(answered=self.own, heard=heard)

    def record_announcement(self, hint: Hint) -> None:
        """Records an address that a node announced itself."""
        before = self.hints.address(hint.node)
        if self.hints.record_announcement(hint):
            _log.info("a node's address changed", peer=hex_id(hint.node), address=hint.address, before=before)
            self.on_learned()

    def record_gossip(self, heard: Hint) -> None:
        """Records what another node has heard about a third node, or about this one."""
        if self.own is not None and heard.node == self.node:
            self.own = supersede_hint(self.own, heard)
        else:
            self.hints.add_reported_address(heard.node, heard.address)

    async def save_changes(self) -> None:
        """Saves the addresses if they changed. A failed write is only logged, and matters only if the node restarts."""
        present = Remembered(own=self.own or self._previous, hints=self.hints.list_uncommitted())
        if present == self._written:
            return
        try:
            await asyncio.to_thread(save, self._files, self._path, present.own, present.hints)
        except DwError as error:
            _log.warning("cannot save node addresses", error=error.message, hint="check the disk")
            return
        self._written = present


@frozen
class Remembered:
    """The content of the address file: this node's own hint, and the uncommitted hints of other nodes."""

    own: Hint | None
    hints: tuple[Hint, ...]


def load(files: Files, path: Path, own: NodeId) -> Remembered:
    """Reads the saved addresses. The result is empty if the file is missing or unreadable."""
    try:
        document = json.loads(files.read(path)) if files.exists(path) else {}
        own_entry = document.get("own")
        return Remembered(
            own=None if own_entry is None else _decode_hint(own, own_entry),
            hints=tuple(
                _decode_hint(NodeId(parse_hex_id(node)), entry)
                for node, entry in list(document.get("hints", {}).items())[:HINTS_MAX]
            ),
        )
    except ValueError, KeyError, TypeError, AttributeError, DwError:
        return Remembered(own=None, hints=())


def save(files: Files, path: Path, own: Hint | None, hints: Iterable[Hint]) -> None:
    """Writes the addresses durably. Raises StorageFailed."""
    content = {
        "own": None if own is None else _encode_hint(own),
        "hints": {hex_id(hint.node): _encode_hint(hint) for hint in hints},
    }
    files.make_directory(path.parent)
    files.write_durably(path, json.dumps(content, indent=2).encode() + b"\n")


def _encode_hint(hint: Hint) -> dict[str, Any]:
    return {"address": hint.address, "incarnation": hint.incarnation}


def _decode_hint(node: NodeId, document: Any) -> Hint:
    incarnation = int(document["incarnation"])
    if not 0 < incarnation <= INCARNATION_MAX:
        raise ValueError("no incarnation")
    return Hint(node=node, address=str(document["address"]), incarnation=incarnation)


class TwinSightings:
    """Remembers the nodes that this node has recently seen running twice, for the cluster status and the alerts.

    It holds at most one sighting per node of the cluster.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._seen_at: dict[NodeId, float] = {}

    def record(self, node: NodeId, holder_address: str, twin: str) -> None:
        """Records that a second daemon, which `twin` locates, has tried to act as the node at `holder_address`."""
        if node not in self.list_recent():
            _log.warning(
                "a node runs twice",
                peer=hex_id(node),
                address=holder_address,
                twin=twin,
                hint="stop the copy that should not run",
            )
        self._seen_at[node] = self._clock.monotonic()

    def list_recent(self) -> list[NodeId]:
        now = self._clock.monotonic()
        return [node for node, seen_at in self._seen_at.items() if now - seen_at < REMEMBERED_SECONDS]
