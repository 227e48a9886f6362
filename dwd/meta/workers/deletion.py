"""Completes or undoes bucket deletions that their caller or node left unfinished."""

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.client import MetaClient
from dwd.runtime.worker import UNTIL_CHANGE, Progress

DELETE_SECONDS = 30.0


class DeletionWorker:
    """Resumes unfinished bucket deletions.

    A deletion is resumed only if two runs in a row see it with the same bucket epoch (the version of the bucket's
    settings). This gives its original caller time to finish.
    """

    name = "meta.deletion"
    idle_seconds = 30.0

    def __init__(self, *, client: MetaClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._seen: set[tuple[str, int]] = set()

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster. It is 0 while a deletion is unfinished."""
        return 0.0 if self._seen else UNTIL_CHANGE

    async def work(self) -> Progress:
        """On the control group's leader, resumes the bucket deletions left unfinished since the last round."""
        if not self._client.leads(CONTROL_GROUP):
            self._seen.clear()
            return Progress.IDLE
        deleting = {(b.name, b.epoch) for b in self._client.view.deleting_buckets()}
        failure: DwError | None = None
        for name, epoch in sorted(deleting & self._seen):
            deadline = self._clock.monotonic() + DELETE_SECONDS
            try:
                await self._client.delete_bucket(name, deadline=deadline, begun_under=epoch)
            except Conflict, NotFound:
                continue  # the bucket is not empty, or another caller acted first
            except DwError as error:
                failure = error  # it must not hold up the other buckets
        self._seen = deleting
        if failure is not None:
            raise failure
        return Progress.IDLE
