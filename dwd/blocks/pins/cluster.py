"""Asks all nodes for their pins, and decides how long to wait for a node that does not answer.

A node pins the blocks that its running reads need, so that garbage collection does not delete them.
"""

import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import NodeId, hex_id
from dwd.blocks.pins.messages import PinAnswer, PinQuery, merge_answers
from dwd.runtime.concurrency import map_concurrent

SILENCE_SECONDS = 300.0
"""How long a node must fail to answer before it is assumed to have no pins.

If the node is cut off from the cluster, its reads have stopped retrying by then. Until then it may have pinned any
block. So a dead node delays garbage collection, drains and resharding by this much.
"""
RETRY_SECONDS = 30.0
"""The longest pause before a failing node is asked again. Pausing matters because each attempt may time out."""
FORGET_SECONDS = 180.0
"""A failed query starts a new outage if the node's previous failure is more than this many seconds old."""

_log = structlog.get_logger("dwd.blocks")


@dataclass(slots=True)
class _Contact:
    first_failed: float = -math.inf
    last_failed: float = -math.inf
    is_skipped: bool = False
    """True once the node has been logged as skipped for being down."""

    @property
    def is_silent_too_long(self) -> bool:
        return self.last_failed > self.first_failed + SILENCE_SECONDS

    @property
    def retry_at(self) -> float:
        """The time of the next attempt. The delay grows with the length of the outage."""
        if self.last_failed == self.first_failed:
            return -math.inf
        return self.last_failed + min(RETRY_SECONDS, self.last_failed - self.first_failed)


class ClusterPins:
    """Collects the pins of all nodes. `nodes` maps each member to whether it may hold pins, and so is asked."""

    def __init__(
        self,
        nodes: Callable[[], Mapping[NodeId, bool]],
        ask_node: Callable[[NodeId, PinQuery], Awaitable[PinAnswer]],
        clock: Clock,
    ) -> None:
        self._nodes, self._ask_node, self._clock = nodes, ask_node, clock
        self._contacts: dict[NodeId, _Contact] = {}

    async def ask(self, query: PinQuery) -> PinAnswer:
        """Returns the merged pins of all nodes. Raises Unavailable while still waiting for a failing node."""
        nodes = self._nodes()
        contacts = self._contacts = {node: self._contacts.get(node) or _Contact() for node in nodes}
        targets = [node for node, may_have_pins in nodes.items() if may_have_pins]
        for node in nodes.keys() - targets:
            if not contacts[node].is_skipped:
                contacts[node].is_skipped = True
                _log.warning(
                    "collecting garbage despite a silent node's downloads",
                    node=hex_id(node),
                    error="down",
                    hint="see `dwctl node list`",
                )
        answers = await map_concurrent(targets, lambda node: self._try_query_node(node, contacts[node], query))
        if None in answers:
            raise Unavailable("blocks.pins_unknown", "a node did not report which blocks its downloads need")
        return merge_answers(list(filter(None, answers)))

    async def _try_query_node(self, node: NodeId, contact: _Contact, query: PinQuery) -> PinAnswer | None:
        if self._clock.monotonic() < contact.retry_at:
            return PinAnswer() if query.checks_space or contact.is_silent_too_long else None
        try:
            answer = await self._ask_node(node, query)
        except DwError as error:
            return PinAnswer() if query.checks_space or self._record_failure(node, contact, error) else None
        contact.first_failed = contact.last_failed = -math.inf
        contact.is_skipped = False
        return answer

    def _record_failure(self, node: NodeId, contact: _Contact, error: DwError) -> bool:
        """Records a failure, and returns whether to proceed without the node."""
        now = self._clock.monotonic()
        if now > contact.last_failed + FORGET_SECONDS:
            contact.first_failed = now
        contact.last_failed = now
        if contact.is_silent_too_long:
            _log.warning(
                "collecting garbage despite a silent node's downloads",
                node=hex_id(node),
                error=error.message,
                hint="see `dwctl node list`",
            )
        return contact.is_silent_too_long
