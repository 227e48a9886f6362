"""Stores proposals to give objects a data class, until an operator accepts or dismisses them.

A proposal is made when a detector finds sensitive data in a written object. It never contains the matched text.
"""

import hashlib
from dataclasses import replace

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.formats.classification import DataClass
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records

KIND = "class.proposal"
KEPT_MAX = 500
"""The limit on open proposals, and separately on dismissed ones. The earliest dismissal is forgotten first."""
FULL_RETRY_SECONDS = 5.0
"""The pause after finding KEPT_MAX open proposals. Without it, every sampled write could read all proposals."""
PREFIX_CHARACTERS_MAX = 64
KEY_CHARACTERS_MAX = 128


@frozen
class Proposal:
    """A suggestion to give the objects under `prefix` a data class, because `detector` matched the object `key`."""

    bucket: str
    prefix: str
    data_class: DataClass
    detector: str
    key: str
    seen_unix_ms: int
    dismissed_by: str = ""
    """Who dismissed the proposal, if anyone. A dismissed proposal is kept, so that it is not suggested again."""

    @property
    def name(self) -> str:
        return "p" + hashlib.sha256(f"{self.bucket} {self.data_class} {self.prefix}".encode()).hexdigest()[:10]


def proposal_for(bucket: str, key: str, data_class: DataClass, detector: str, now_unix_ms: int) -> Proposal:
    """Builds a proposal to classify the key's top-level folder.

    It covers the whole bucket if the key has no folder, or if the folder's name is too long or contains a card number.
    """
    folder, slash, _ = key.partition("/")
    fits = slash and len(folder) < PREFIX_CHARACTERS_MAX and mask_card_numbers(folder) == folder
    return Proposal(
        bucket=bucket,
        prefix=folder + slash if fits else "",
        data_class=data_class,
        detector=detector,
        key=mask_card_numbers(key)[:KEY_CHARACTERS_MAX],
        seen_unix_ms=now_unix_ms,
    )


class Proposals:
    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._view = meta.view
        self._records = Records(KIND, Proposal, meta=meta, clock=clock)
        self._clock, self._full_until = clock, float("-inf")

    async def add_if_new(self, proposal: Proposal) -> None:
        """Stores a proposal. Does nothing if it already exists, or if KEPT_MAX proposals await a decision."""
        rows = self._view.records(f"{KIND}/")
        if f"{KIND}/{proposal.name}" in {row.path for row in rows}:
            return
        try:
            if len(rows) < KEPT_MAX or await self._make_room(proposal):
                await self._records.put(proposal.name, proposal, expected=ABSENT)
        except Conflict as error:
            if error.code != "meta.record_changed":
                raise

    async def all(self) -> list[Proposal]:
        """Returns the proposals whose buckets still exist, oldest first."""
        proposals = [record.value async for record in self._records.each() if self._view.bucket(record.value.bucket)]
        return sorted(proposals, key=lambda proposal: proposal.seen_unix_ms)

    async def require(self, name: str) -> Proposal:
        """Returns the named proposal. Raises NotFound classification.no_such_proposal."""
        if (record := await self._records.find(name[:64])) is None:
            message = f"proposal {name[:64]!r} not found"
            raise NotFound("classification.no_such_proposal", message, hint="see `dwctl compliance proposal list`")
        return record.value

    async def close(self, proposal: Proposal, *, dismissed_by: str = "") -> None:
        """Removes an accepted proposal, or marks a dismissed one.

        Also removes the proposals of deleted buckets, and the earliest dismissals beyond KEPT_MAX.
        """
        if dismissed_by:
            await self._records.put(proposal.name, replace(proposal, dismissed_by=dismissed_by))
        else:
            await self._records.remove(proposal.name)
        await self._remove_proposals_of_deleted_buckets()
        dismissed = [
            (record.revision, record.name) async for record in self._records.each() if record.value.dismissed_by
        ]
        for _, name in sorted(dismissed)[:-KEPT_MAX]:
            await self._records.remove(name)

    async def _make_room(self, new: Proposal) -> bool:
        """Removes the proposals of deleted buckets, and returns whether `new` is absent and fits within KEPT_MAX."""
        # The view returns one page, so with long keys it can miss a stored proposal.
        if self._clock.monotonic() < self._full_until or await self._records.find(new.name):
            return False
        await self._remove_proposals_of_deleted_buckets()
        if sum(not proposal.dismissed_by for proposal in await self.all()) < KEPT_MAX:
            return True
        self._full_until = self._clock.monotonic() + FULL_RETRY_SECONDS
        return False

    async def _remove_proposals_of_deleted_buckets(self) -> None:
        await self._records.trim(0, spare=lambda stored: self._view.bucket(stored.bucket) is not None)
