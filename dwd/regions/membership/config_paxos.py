"""Uses Paxos to agree on the federation config, one revision after another.

Each revision is decided by one run of Paxos among the members of the previous revision. A region is one voter, and
stores its votes in its control Raft group. Any node of any region may propose. There is no leader, so nothing is sent
while nothing changes.

Invariants:
* All regions that have a given revision have the same config for it, as long as no member lies.
* A witness (a region that votes but stores no objects) is not trusted to say which regions receive data. If only a
  witness reports a change to the list of those *data regions*, the change is never learned, accepted or proposed.
* The list of data regions never reverts to an older revision.

Hazard: a region that restarts on rolled-back disks has forgotten its latest votes. This can break agreement only on a
revision that was still undecided at that time.
Source: Lamport 2001, "Paxos made simple"; docs/adr/0041-federation-configuration-by-paxos.md.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied, Unavailable
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.commands import CharterRow, GetCharter, LearnCharter, VoteOnCharter
from dwd.meta.core.control.replication.federation_config import decode_charter, decode_federation, encode_charter
from dwd.regions.membership.core.config_changes import secede
from dwd.regions.membership.core.data_regions import UNVOUCHED, make_next_revision, regions_digest, witness_only_error
from dwd.regions.membership.messages import Ballot, CharterNews, Greeting
from dwd.regions.membership.ports import Links
from dwd.runtime.concurrency import for_each_concurrent

STEP_SECONDS = 5.0
"""The timeout for one region's answer."""
TELL_SECONDS = 1.0
"""How long a proposer waits while it announces a decided config. `ConfigGossip` updates the regions that miss it."""
RIVAL_PAUSE_SECONDS_MAX = 0.3
BALLOT_RANDOM_BITS = 40
"""A ballot number is a round number followed by this many random bits, which distinguish proposers."""


class ConfigPaxos:
    """This node's Paxos proposer and acceptor for the federation config."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock, rng: Rng) -> None:
        self._meta = meta
        self._links = links
        self._clock = clock
        self._rng = rng
        links.serve(Ballot, self._vote)
        links.serve(Greeting, self._handle_greeting)

    async def read_federation(self, *, deadline: float) -> Federation:
        """Returns the federation from the control group. Raises NotFound federation.none."""
        federation = decode_federation(await self._meta.read(GetCharter(), deadline=deadline))
        if federation is None:
            raise NotFound(
                "federation.none",
                "this cluster is not part of a federation",
                hint="create one with `dwctl region init NAME`, or join one with `dwctl region join`",
            )
        return federation

    async def change(
        self,
        amend: Callable[[FederationConfig], FederationConfig],
        *,
        without: int = 0,
        believed: str = "",
        deadline: float,
    ) -> FederationConfig:
        """Applies `amend` to the newest config, and returns the result once a majority of regions has accepted it.

        `amend` may be called several times, even on a config that already contains its change. `without` is the number
        of a permanently lost region, which is not counted as a voter. `believed` is the hash of a list of data regions
        that an operator has confirmed.

        Raises whatever `amend` raises, or Unavailable federation.no_quorum. After federation.no_quorum, the change may
        still take effect when the next change is proposed.
        """
        highest = 0
        while True:
            federation = await self.read_federation(deadline=deadline)
            if federation.own.state is RegionState.REMOVED:
                raise PermissionDenied("federation.removed", f"region {federation.own.name} has left the federation")
            base = federation.charter
            voters = [region for region in base.members() if region.number != without]
            number = ((highest >> BALLOT_RANDOM_BITS) + 1) << BALLOT_RANDOM_BITS | self._rng.bits(BALLOT_RANDOM_BITS)
            ballot = Ballot(charter=encode_charter(base), ballot=number)
            votes = await self._collect_votes(federation, voters, ballot, believed, deadline)
            if _is_granted(votes, base, ballot):
                unfinished = max(votes, key=lambda vote: vote.accepted).proposal
                proposed = decode_charter(unfinished) if unfinished else amend(base)
                if proposed == base:
                    return base
                proposed = make_next_revision(base, proposed)
                if federation.own.witness and not unfinished and regions_digest(proposed) != regions_digest(base):
                    message = "a witness cannot change the federation's members or the endpoints of other regions"
                    raise PermissionDenied(
                        "federation.witness", message, hint="run the command in a region that stores objects"
                    )
                ballot = replace(ballot, proposal=unfinished or encode_charter(proposed))
                votes = await self._collect_votes(federation, voters, ballot, believed, deadline)
                if _is_granted(votes, base, ballot):
                    await self.learn(ballot.proposal, deadline=deadline)
                    await self._broadcast_config(
                        federation, Greeting(revision=proposed.revision, charter=ballot.proposal)
                    )
                    if not unfinished:
                        return proposed
            highest = max(vote.promised for vote in votes)
            await self.learn(max(votes, key=lambda vote: vote.revision).charter, deadline=deadline)
            await asyncio.sleep(self._rng.uniform(0, RIVAL_PAUSE_SECONDS_MAX))

    async def learn(self, encoded: bytes, *, teller: Region | None = None, deadline: float) -> Federation:
        """Stores a config that Paxos has decided, unless a later revision is known. Returns the current federation.

        `teller` is the region that sent the config. Raises Unavailable federation.unvouched if that region is a
        witness, and the config has a list of data regions that this region does not know. Raises NotFound if the config
        lacks this cluster, Conflict if it is not a valid successor of the local config, and VersionRefused.
        """
        charter, known = decode_charter(encoded), self._meta.view.federation()
        if known is None:
            return await self._store_config(charter, encoded, replaces=0, deadline=deadline)
        while True:
            if known.charter.identity != charter.identity:
                raise Conflict("federation.other", "this cluster belongs to another federation")
            if known.charter.revision >= charter.revision:
                return known
            if teller is not None:
                await self._check_witness_report(teller, (encoded,), deadline=deadline)
            same_cluster = charter.region_by_number(known.own.number).cluster == known.own.cluster
            if charter.roster_revision < known.charter.roster_revision or not same_cluster:
                message = (
                    f"revision {charter.revision} of the federation configuration is not a valid successor of the "
                    f"one in {known.own.name}"
                )
                raise Conflict(
                    "federation.forked", message, hint="compare the output of `dwctl region list` in all regions"
                )
            known = await self._store_config(charter, encoded, replaces=known.charter.revision, deadline=deadline)

    async def secede(self, *, deadline: float) -> Federation:
        """Detaches this removed region into its own federation. Raises as `config_changes.secede` does."""
        while True:
            known = await self.read_federation(deadline=deadline)
            standalone = secede(known)
            if standalone == known.charter:
                return known
            await self._store_config(
                standalone, encode_charter(standalone), replaces=known.charter.revision, deadline=deadline
            )

    async def exchange_config(self, region: Region, charter: FederationConfig, *, deadline: float) -> None:
        """Exchanges configs with a region, so that both have the newer one. Raises DwError."""
        greeting = Greeting(revision=charter.revision)
        reply = await self._links.ask(region, greeting, deadline=deadline)
        if reply.revision > charter.revision:
            await self.learn(reply.charter, teller=region, deadline=deadline)
        elif reply.revision < charter.revision:
            await self._links.ask(region, replace(greeting, charter=encode_charter(charter)), deadline=deadline)

    async def _store_config(
        self, charter: FederationConfig, encoded: bytes, *, replaces: int, deadline: float
    ) -> Federation:
        cluster = self._meta.view.topology().cluster
        own = next(
            (entry for entry in charter.regions if cluster is not None and entry.cluster == cluster.cluster), None
        )
        if own is None:
            raise NotFound("federation.not_named", "the federation configuration does not include this cluster")
        command = LearnCharter(
            federation=charter.identity,
            own=own.number,
            witness=own.witness,
            revision=charter.revision,
            charter=encoded,
            replaces=replaces,
        )
        await self._meta.control(command, deadline=deadline)
        return await self.read_federation(deadline=deadline)

    async def _check_witness_report(
        self, sender: Region, configs: tuple[bytes, ...], *vouched: str, deadline: float
    ) -> None:
        """Raises Unavailable if `sender` is a witness and one of its `configs` has an unknown list of data regions.

        A list is known if this region has stored it or voted for it, or if its hash is in `vouched`.
        """
        if not sender.witness:
            return
        row = await self._meta.read(GetCharter(), deadline=deadline)
        known = {*vouched, *_hash_data_region_lists(row.charter, row.proposal)}
        for charter in map(decode_charter, filter(None, configs)):
            if sender.number != row.own and regions_digest(charter) not in known:
                raise witness_only_error(sender, decode_charter(row.charter), charter)

    async def _collect_votes(
        self, federation: Federation, voters: list[Region], ballot: Ballot, believed: str, deadline: float
    ) -> list[CharterRow]:
        """Sends the ballot to all voters, and returns their votes as soon as a majority has answered.

        A witness's vote is ignored if it contains a list of data regions that this region does not know.
        """
        vouched, witness_errors = (believed, *_hash_data_region_lists(ballot.charter, ballot.proposal)), list[DwError]()
        votes: list[CharterRow] = []
        silent: dict[str, str] = {}
        majority = len(voters) // 2 + 1

        async def request_vote(region: Region) -> None:
            try:
                if region == federation.own:
                    votes.append(await self._vote(region, ballot))
                else:
                    vote = await self._links.ask(region, ballot, deadline=min(deadline, self._new_deadline()))
                    await self._check_witness_report(region, (vote.charter, vote.proposal), *vouched, deadline=deadline)
                    votes.append(vote)
            except DwError as error:
                silent[region.name] = error.code
                if error.code == UNVOUCHED and region.witness:
                    witness_errors.append(error)
            if len(votes) == majority:
                for task in tasks:
                    task.cancel()

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(request_vote(region)) for region in voters]
        if len(votes) < majority:
            if witness_errors:
                raise witness_errors[0]
            names = ", ".join(f"{name} ({code})" for name, code in sorted(silent.items()))
            raise Unavailable(
                "federation.no_quorum",
                f"{majority} of {len(voters)} regions must agree, but these are unreachable: {names}",
                hint=(
                    "wait until they are back (objects are still served), or fix a wrong address with `dwctl "
                    "region set NAME --endpoint HOST:PORT` in the region that has it"
                ),
            )
        return votes

    async def _broadcast_config(self, federation: Federation, greeting: Greeting) -> None:
        async def notify(region: Region) -> None:
            with suppress(DwError):
                await self._links.ask(region, greeting, deadline=self._clock.monotonic() + TELL_SECONDS)

        await for_each_concurrent(federation.other_regions(), notify, at_once=len(federation.other_regions()))

    async def _vote(self, proposer: Region, ballot: Ballot) -> CharterRow:
        deadline, revision = self._new_deadline(), decode_charter(ballot.charter).revision
        if ballot.proposal:
            decode_charter(ballot.proposal)  # what this release cannot read must not be decided
        known = await self.learn(ballot.charter, teller=proposer, deadline=deadline)
        if ballot.proposal and known.charter.revision == revision:  # otherwise the vote does nothing
            await self._check_witness_report(proposer, (ballot.proposal,), deadline=deadline)
        vote = VoteOnCharter(revision=revision, ballot=ballot.ballot, proposal=ballot.proposal)
        await self._meta.control(vote, deadline=deadline)
        return await self._meta.read(GetCharter(), deadline=deadline)

    async def _handle_greeting(self, sender: Region, greeting: Greeting) -> CharterNews:
        if greeting.charter and sender.state is not RegionState.REMOVED:
            await self.learn(greeting.charter, teller=sender, deadline=self._new_deadline())
        charter = (self._meta.view.federation() or await self.read_federation(deadline=self._new_deadline())).charter
        newer = charter.revision > greeting.revision
        return CharterNews(revision=charter.revision, charter=encode_charter(charter) if newer else b"")

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + STEP_SECONDS


def _hash_data_region_lists(*encoded: bytes) -> list[str]:
    """Returns the hash of the data-region list of each encoded config that is not empty."""
    return [regions_digest(decode_charter(config)) for config in encoded if config]


def _is_granted(votes: list[CharterRow], base: FederationConfig, ballot: Ballot) -> bool:
    """Returns whether every voter in `votes` promised the ballot or, in phase two, accepted the ballot's proposal."""
    granted = {(vote.revision, vote.accepted if ballot.proposal else vote.promised) for vote in votes}
    return granted == {(base.revision, ballot.ballot)}
