"""Detects changes to the data-region list, the part of the federation config that says which regions receive data.

Data means objects and accounts (users, access keys and buckets). A witness region only votes and stores no objects, so
it is not allowed to change this list.

Source: docs/regions.md#how-regions-work.
"""

import hashlib
from dataclasses import replace

from dwd.base.errors import Unavailable
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.strong_buckets import Pact, PactState

UNVOUCHED = "federation.unvouched"


def regions_digest(charter: FederationConfig) -> str:
    """Returns a hash of the part of the config that decides which regions get data.

    A field that is added to `Region` is hashed too, unless `_extract_hashed_fields` clears that field.
    """
    roster = (
        charter.identity,
        charter.roster_revision,
        charter.invitations,
        tuple(map(_extract_hashed_fields, charter.regions)),
    )
    return hashlib.sha256(repr((roster, _normalize_strong_configs(charter))).encode()).hexdigest()[:32]


def make_next_revision(base: FederationConfig, amended: FederationConfig) -> FederationConfig:
    """Returns `amended` as the revision after `base`."""
    revision = base.revision + 1
    changed = regions_digest(amended) != regions_digest(base)
    return replace(amended, revision=revision, roster_revision=revision if changed else base.roster_revision)


def witness_only_error(witness: Region, known: FederationConfig, told: FederationConfig) -> Unavailable:
    """Returns the error for a change to the list of data regions that only a witness has reported."""
    entries = {_extract_hashed_fields(entry) for entry in known.regions} ^ {
        _extract_hashed_fields(entry) for entry in told.regions
    }
    invited = set(known.invitations) ^ set(told.invitations)
    names = sorted({region.name for region, _ in entries} | {invitation.name for invitation in invited})
    names += sorted(
        {
            f"bucket {config.bucket}"
            for config in set(_normalize_strong_configs(known)) ^ set(_normalize_strong_configs(told))
        }
    )
    return Unavailable(
        UNVOUCHED,
        f"only the witness {witness.name} reports a change to the trusted regions, affecting {names}",
        hint=(
            "wait for a region that stores objects; if none comes back and you made this change, run `dwctl "
            f"region believe {regions_digest(told)}`"
        ),
    )


def _normalize_strong_configs(charter: FederationConfig) -> list[Pact]:
    """Returns the strongly consistent buckets' configs, with `state` normalized so that it cannot affect comparisons.

    These configs decide which regions get a bucket's objects and which get only the object keys.
    """
    return [replace(pact, state=PactState.ACTIVE) for pact in charter.pacts]


def _extract_hashed_fields(region: Region) -> tuple[Region, str]:
    """Returns the parts of a region that `regions_digest` hashes.

    The failover state is left out, as are a witness's endpoints and CAs. The CAs are also returned separately, because
    `repr` hides them.
    """
    state = RegionState.REMOVED if region.state is RegionState.REMOVED else RegionState.ACTIVE
    region = replace(region, state=state, epoch=1, priority=0, labels=(), successor=0, seeding=False)
    if region.witness:
        region = replace(region, endpoints=(), authorities="")
    return region, region.authorities
