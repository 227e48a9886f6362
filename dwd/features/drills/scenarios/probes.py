"""Writes and verifies test objects as an S3 client during a drill.

The record of acknowledged writes stays in the memory of the node that runs the drill.
"""

from collections.abc import Collection, Mapping
from contextlib import aclosing
from functools import partial

from dwd.base.errors import NotFound
from dwd.features.drills.core.ring import canary_body
from dwd.features.drills.drill_run import DrillRun
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.objects.bodies import GivenBody
from dwd.objects.s3client.ports import RemoteBucket

BUCKET = "dwd-drill"
RPO_BASIS = "from the last write recovered without a gap to the last acknowledged write"


class Probes:
    """Writes and verifies test objects. `acknowledged[n]` is when object n was acknowledged, in Unix ms."""

    def __init__(self, drill: DrillRun, size: int) -> None:
        self._drill, self._size = drill, size
        self._began = drill.dr.clock.unix_ms()
        self.acknowledged: list[int] = []

    def body(self, number: int) -> bytes:
        return canary_body(number, self._size)

    async def write(self, bucket: RemoteBucket, count: int = 1) -> range:
        """Writes more objects, retrying each until it succeeds, and returns their numbers."""
        numbers = range(len(self.acknowledged), len(self.acknowledged) + count)
        for number in numbers:
            await self._drill.poll_until("writes", partial(bucket.put, str(number), GivenBody(self.body(number))))
            self.acknowledged.append(self._drill.dr.clock.unix_ms())
        return numbers

    async def find_missing(self, bucket: RemoteBucket) -> list[int]:
        """Returns the numbers of the absent objects. Raises ValueError, which fails the drill, for incorrect data."""
        absent = []
        for number in range(len(self.acknowledged)):
            body = await self._drill.poll_until("reads", partial(fetch, bucket, str(number)), lambda _: True)
            if body is None:
                absent.append(number)
            elif body != self.body(number):
                raise ValueError(f"object {number} was served with incorrect data")
        return absent

    async def verify_objects(self, bucket: RemoteBucket, claim: str) -> list[int]:
        """Reads all test objects back, and returns the numbers of the missing objects.

        It adds a check with the description `claim` to the report. The check passes if no object is missing.
        """
        lost, count = await self.find_missing(bucket), len(self.acknowledged)
        self._drill.check(claim, not lost, f"{count - len(lost)} of {count} objects read back, byte for byte")
        return lost

    def record_rpo(self, lost: Collection[int], *, newest: int) -> None:
        """Records the RPO, given the numbers of the `lost` test objects.

        `newest` is the number of the last object that was written before the disaster.
        """
        since = [self._began, *self.acknowledged][min(lost, default=newest + 1)]
        self._drill.record_rpo(self.acknowledged[newest] - since, RPO_BASIS)


async def create_test_bucket(drill: DrillRun, scratch: ScratchCluster) -> str:
    """Creates a bucket in a restored cluster, with a name that no client can have taken, and returns the name."""
    name = f"{BUCKET}-{drill.report.began_unix_ms}"
    await scratch.dwctl("bucket", "create", name)
    return name


async def fetch(bucket: RemoteBucket, key: str) -> bytes | None:
    """Returns the content of a small object, or None if it does not exist."""
    try:
        reader = await bucket.open(key)
    except NotFound:
        return None
    async with aclosing(reader.chunks()) as chunks:
        return b"".join([bytes(chunk) async for chunk in chunks])


def check_redundancy(drill: DrillRun, counts: Mapping[str, int]) -> None:
    """Records the result of the job `cluster.verify` as one of the drill's checks."""
    evidence = "{fragments_found} of {fragments_expected} fragments of {blocks_done} blocks found, {fragments_bad} bad"
    drill.check("every block is stored with full redundancy", is_fully_redundant(counts), evidence.format_map(counts))


def is_fully_redundant(counts: Mapping[str, int]) -> bool:
    return not (counts["blocks_degraded"] or counts["blocks_unreadable"] or counts["blocks_unknown"])
