"""Asks all nodes about their pins, and decides how long to wait for one that does not respond."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable, VersionRefused
from dwd.base.ids import NodeId, hex_id
from dwd.blocks.pins.messages import PinAnswer, PinQuery, merge_answers
from dwd.runtime.concurrency import map_concurrent

SILENCE_SECONDS = 60.0
"""A node that fails for this long counts as having no pins. Its reads would have timed out by then."""
RETRY_SECONDS = 30.0
"""Such a node is then asked only this often, because each attempt may take until its timeout."""
FORGET_SECONDS = 180.0
"""Failures further apart than this belong to separate outages."""

_log = structlog.get_logger("dwd.blocks")


@dataclass(slots=True)
class _Contact:
    last_pinned: float = -math.inf
    first_failed: float = -math.inf
    last_failed: float = -math.inf
    is_skipped: bool = False
    """It is down, and that was logged."""

    @property
    def is_given_up(self) -> bool:
        return self.last_failed > self.first_failed + SILENCE_SECONDS


class ClusterPins:
    """`nodes` returns the members of the cluster, each with whether it is up."""

    def __init__(
        self,
        nodes: Callable[[], Mapping[NodeId, bool]],
        ask_node: Callable[[NodeId, PinQuery], Awaitable[PinAnswer]],
        clock: Clock,
    ) -> None:
        self._nodes, self._ask_node, self._clock = nodes, ask_node, clock
        self._contacts: dict[NodeId, _Contact] = {}

    async def ask(self, query: PinQuery) -> PinAnswer:
        """Raises Unavailable while it is waiting for a node. One that is down counts only if it just had pins."""
        nodes, recently = self._nodes(), self._clock.monotonic() - SILENCE_SECONDS
        contacts = self._contacts = {node: self._contacts.get(node) or _Contact() for node in nodes}
        asked = [node for node, is_up in nodes.items() if is_up or contacts[node].last_pinned > recently]
        for node in nodes.keys() - asked:
            if not contacts[node].is_skipped:
                contacts[node].is_skipped = True
                _log.warning("collecting garbage despite a silent node's downloads", node=hex_id(node), error="down")
        answers = await map_concurrent(asked, lambda node: self._try_node(node, contacts[node], query))
        if None in answers:
            raise Unavailable("blocks.pins_unknown", "a node did not report which blocks its downloads need")
        return merge_answers(list(filter(None, answers)))

    async def _try_node(self, node: NodeId, contact: _Contact, query: PinQuery) -> PinAnswer | None:
        now = self._clock.monotonic()
        if contact.is_given_up and now < contact.last_failed + RETRY_SECONDS:
            return PinAnswer()
        try:
            answer = await self._ask_node(node, query)
        except VersionRefused:  # release 1.2 has no pins
            answer = PinAnswer()
        except DwError as error:
            return PinAnswer() if query.checks_space or self._note_failure(node, contact, error) else None
        contact.first_failed = contact.last_failed = -math.inf
        contact.is_skipped = False
        if answer.pinned:
            contact.last_pinned = now
        return answer

    def _note_failure(self, node: NodeId, contact: _Contact, error: DwError) -> bool:
        """Returns whether to go on without the node."""
        now = self._clock.monotonic()
        if now > contact.last_failed + FORGET_SECONDS:
            contact.first_failed = now
        contact.last_failed = now
        if contact.is_given_up:
            _log.warning("collecting garbage despite a silent node's downloads", node=hex_id(node), error=error.message)
        return contact.is_given_up
