"""Builds the parts behind the consistency level `strong`, and plugs them into the object API."""

from __future__ import annotations

from dwd.base.clock import Rng
from dwd.objects.context import Context
from dwd.regions.failover.write_gate import WriteGate
from dwd.regions.membership.config_paxos import ConfigPaxos
from dwd.regions.membership.ports import Links
from dwd.regions.replication.rollback.watermarks import Watermarks
from dwd.regions.replication.sender import Sender
from dwd.regions.strong.payload_transfer import PayloadTransfer
from dwd.regions.strong.proposer import Proposer
from dwd.regions.strong.quorum_client import QuorumClient
from dwd.regions.strong.reader import StrongReader
from dwd.regions.strong.reconciler import StrongReconciler
from dwd.regions.strong.switch import Switch
from dwd.regions.strong.unused_votes import UnusedVotes
from dwd.regions.strong.vote_recovery import VoteRecovery
from dwd.regions.strong.voter import Voter
from dwd.regions.strong.writer import StrongWriter


def serve_strong(
    objects: Context,
    *,
    links: Links,
    paxos: ConfigPaxos,
    gate: WriteGate,
    sender: Sender,
    watermarks: Watermarks,
    rng: Rng,
) -> tuple[Switch, StrongReconciler, VoteRecovery]:
    """Begins to answer requests and other regions. Returns what operators call, and the workers."""
    meta = objects.meta
    quorums = QuorumClient(meta=meta, links=links, clock=objects.clock)
    recovery = VoteRecovery(meta=meta, quorums=quorums, clock=objects.clock)
    proposer = Proposer(context=objects, quorums=quorums, rng=rng)
    payloads = PayloadTransfer(meta=meta, quorums=quorums, links=links, sender=sender)
    reader = StrongReader(meta=meta, quorums=quorums, proposer=proposer, payloads=payloads)
    switch = Switch(
        context=objects,
        quorums=quorums,
        links=links,
        paxos=paxos,
        reading=reader,
        memory=recovery,
        watermarks=watermarks,
        follow=gate.follow,
    )
    Voter(meta=meta, quorums=quorums, memory=recovery).serve()
    unused = UnusedVotes(meta, objects.clock)
    objects.regions.strong_reads = reader
    objects.regions.strong_writes = StrongWriter(meta=meta, proposer=proposer, payloads=payloads, unused=unused)
    return (
        switch,
        StrongReconciler(context=objects, proposer=proposer, reading=reader, switch=switch, unused=unused),
        recovery,
    )
