"""Creates and ends the config (`Pact`) that makes a bucket strongly consistent, and computes the bucket's quorums.

A config is "opening" while strong consistency is being enabled, then active, and "closing" while it is being disabled.
"""

from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.replication import Replication
from dwd.base.strong_buckets import COPIES, PACTS_MAX, Pact, PactState, strong_changing_error


def build_config(charter: FederationConfig, bucket: str, identity: int, settings: Replication) -> Pact:
    """Builds the config that makes a bucket strongly consistent in the next revision of the federation config.

    A witness region becomes a voter only if that makes the number of voters odd.
    """
    holders = tuple(region.number for region in charter.members() if settings.is_stored_in(region))
    witnesses = tuple(region.number for region in charter.members() if region.witness)
    tiebreaker = witnesses[: 1 - len(holders) % 2]
    return Pact(bucket=bucket, identity=identity, era=charter.revision + 1, holders=holders, witnesses=tiebreaker)


def open_config(charter: FederationConfig, *, bucket: str, identity: int, settings: Replication) -> FederationConfig:
    """Adds the bucket's strong config to the federation config.

    Raises InvalidArgument, or Unavailable while the bucket's previous config is closing.
    """
    if known := charter.find_strong_config(bucket, identity):
        if known.state is PactState.CLOSING:
            raise strong_changing_error(bucket)
        return charter
    pact = build_config(charter, bucket, identity, settings)
    if len(pact.holders) < COPIES:
        raise InvalidArgument(
            "geo.invalid_level",
            (
                f"consistency `strong` requires {COPIES} regions that store the bucket; a single region is "
                "already linearizable"
            ),
            hint="add a region with --regions",
        )
    if len(charter.pacts) >= PACTS_MAX:
        raise InvalidArgument("geo.invalid_level", f"a federation can have at most {PACTS_MAX} strong buckets")
    return replace(charter, pacts=(*charter.pacts, pact))


def close_config(charter: FederationConfig, *, bucket: str, identity: int) -> FederationConfig:
    """Marks the bucket's config as closing. A config that is still opening has no writes, and is removed at once."""
    pact = charter.find_strong_config(bucket, identity)
    if pact is None:
        return charter
    return _with_state(charter, pact, None if pact.state is PactState.OPENING else PactState.CLOSING)


def advance_config(charter: FederationConfig, *, pact: Pact) -> FederationConfig:
    """Moves a strong bucket's config to its next state: an opening one becomes active, and a closing one is removed.

    Does nothing if the config no longer equals `pact`. All regions must be ready for the new state.
    """
    return _with_state(charter, pact, PactState.ACTIVE if pact.state is PactState.OPENING else None)


def voters(charter: FederationConfig, pact: Pact) -> list[Region]:
    """Returns the bucket's voting regions that are still members of the federation."""
    return [region for region in charter.members() if region.number in pact.voters]


def quorum(charter: FederationConfig, pact: Pact) -> int:
    """Returns how many voting regions must agree.

    If a majority of the voters was removed, the remaining voters can still close the config, provided all agree.
    """
    return min(pact.majority, len(voters(charter, pact))) if pact.state is PactState.CLOSING else pact.majority


def copies(charter: FederationConfig, pact: Pact, writer: Region) -> int:
    """Returns how many regions, including the writer, must store the data of a write.

    Other regions are not counted while they are fenced (closed by a forced failover). The writer is always counted, so
    a fenced writer still needs a copy in a second region.
    """
    others = {region.number for region in _unfenced_voters(charter, pact)} - {writer.number}
    return min(COPIES, 1 + len(others.intersection(pact.holders)))


def assess_region_loss(charter: FederationConfig, pact: Pact) -> tuple[bool, str]:
    """Returns whether the bucket survives the loss of one more region, and a description of what would happen."""
    available = _unfenced_voters(charter, pact)
    holders = sum(region.number in pact.holders for region in available)
    if len(available) < pact.majority:
        return False, "a majority of its voters is no longer available"
    if holders < COPIES:
        return False, "new objects are stored in only one region"
    if len(available) == pact.majority:
        return False, "losing a region loses no data, but stops reads and writes"
    if holders == COPIES:
        return True, "reads and deletions continue immediately; other writes resume once the lost region is failed over"
    return True, "reads and writes continue immediately"


def _unfenced_voters(charter: FederationConfig, pact: Pact) -> list[Region]:
    return [region for region in voters(charter, pact) if region.state is not RegionState.FENCED]


def _with_state(charter: FederationConfig, pact: Pact, state: PactState | None) -> FederationConfig:
    if state is None:
        return replace(charter, pacts=tuple(old for old in charter.pacts if old != pact))
    return replace(charter, pacts=tuple(replace(old, state=state) if old == pact else old for old in charter.pacts))
