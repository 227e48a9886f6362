"""Builds the parts behind the consistency level `strong`, and plugs them into the object API."""

from __future__ import annotations

from dwd.base.clock import Rng
from dwd.failover.gate import Gate
from dwd.federation.council import Council
from dwd.federation.ports import Links
from dwd.geo.rollback.watermarks import Watermarks
from dwd.geo.sender import Sender
from dwd.objects.context import Context
from dwd.strong.assembly import Assembly
from dwd.strong.carriage import Carriage
from dwd.strong.keeper import Keeper
from dwd.strong.memory import Memory
from dwd.strong.proposer import Proposer
from dwd.strong.reading import Reading
from dwd.strong.switch import Switch
from dwd.strong.unused_votes import UnusedVotes
from dwd.strong.voter import Voter
from dwd.strong.writing import Writing


def serve_strong(
    objects: Context, *, links: Links, council: Council, gate: Gate, sender: Sender, watermarks: Watermarks, rng: Rng
) -> tuple[Switch, Keeper, Memory]:
    """Begins to answer requests and other regions. Returns what operators call, and the workers."""
    meta = objects.meta
    assembly = Assembly(meta=meta, links=links, clock=objects.clock)
    memory = Memory(meta=meta, assembly=assembly, clock=objects.clock)
    proposer = Proposer(context=objects, assembly=assembly, rng=rng)
    carriage = Carriage(meta=meta, assembly=assembly, links=links, sender=sender)
    reading = Reading(meta=meta, assembly=assembly, proposer=proposer, carriage=carriage)
    switch = Switch(
        context=objects,
        assembly=assembly,
        links=links,
        council=council,
        reading=reading,
        memory=memory,
        watermarks=watermarks,
        follow=gate.follow,
    )
    Voter(meta=meta, assembly=assembly, memory=memory).serve()
    unused = UnusedVotes(meta, objects.clock)
    objects.regions.strong_reads = reading
    objects.regions.strong_writes = Writing(meta=meta, proposer=proposer, carriage=carriage, unused=unused)
    return switch, Keeper(context=objects, proposer=proposer, reading=reading, switch=switch, unused=unused), memory
