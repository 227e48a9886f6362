"""Runs the uploads or downloads of a copy in parallel: small files in batches, and large files individually.

No progress is saved. A second run skips the files that already match their objects, and so resumes where the first run
stopped.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from typing import Protocol

from dwctl.copying.bucket import Listed
from dwctl.copying.nodes import Nodes, Stopped
from dwctl.copying.progress import CopyProgress, Meter
from dwd.base import wire
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.limits import BULK_BYTES_MAX, BULK_OBJECTS_MAX, BUNDLED_BYTES_MAX
lazy from dwd.pb.admin.v1.bulk_pb2 import BulkResult

SMALL_BYTES_MAX = BUNDLED_BYTES_MAX


@frozen
class Item:
    """A local file and the object that it is copied to or from.

    `size` is the size of the source. `listed` is the object's listing entry, or None if the object does not exist.
    """

    path: str
    key: str
    size: int
    listed: Listed | None


class Direction(Protocol):
    """An upload or a download. Its methods record each item's outcome in a `CopyProgress`."""

    def sizes(self) -> Iterable[int]:
        """Yields the size of each source item, for the progress bar."""
        ...

    def items(self) -> Iterable[Item]:
        """Yields the source files or objects."""
        ...

    def copy_small(self, items: Sequence[Item]) -> None:
        """Copies a batch of small items with one request."""
        ...

    def copy_large(self, item: Item, meter: Meter) -> None:
        """Copies one large item, and reports its progress to `meter`."""
        ...

    def finish(self) -> None:
        """Makes the copies durable."""
        ...


def run(
    direction: Direction, nodes: Nodes, tally: CopyProgress, *, parallel: int, counted: Callable[[int], None] | None
) -> None:
    """Copies all items in parallel, and passes their total size in bytes to the callback `counted`.

    An error that affects a single file is recorded in `tally`. Errors that affect every file are raised.
    """
    running: set[Future[None]] = set()
    wait_for_threads = True
    pool = ThreadPoolExecutor(parallel + (counted is not None), thread_name_prefix="dwctl-cp")
    try:
        if counted is not None:
            pool.submit(_report_total_bytes, direction, nodes, counted)
        for task in _plan_tasks(direction, tally):
            running = _wait_until_fewer_running(running, parallel)
            running.add(pool.submit(task))
        _wait_until_fewer_running(running, 1)
        direction.finish()
    except KeyboardInterrupt:
        wait_for_threads = False  # a call to a node that hangs ends only when the caller closes its connection
        raise
    finally:
        nodes.stop()
        pool.shutdown(wait=wait_for_threads, cancel_futures=True)


def apply_batch_results(
    due: list[Item], results: Iterable[BulkResult], tally: CopyProgress, take: Callable[[Item, BulkResult], None]
) -> None:
    """Handles the reply to a batch request, calling `take` for each item that succeeded.

    Afterward, `due` contains only the items that failed with a retryable error. The first such error is raised, so that
    the caller retries those items.
    """
    retryable: dict[Item, DwError] = {}
    for item, result in zip(due, results, strict=True):
        try:
            with tally.catch_file_errors(item.path):
                if result.error:
                    raise wire.decode(result.error)
                take(item, result)
        except DwError as error:
            if not error.retryable:
                raise
            retryable[item] = error
    due[:] = retryable
    if due:
        raise retryable[due[0]]


def _wait_until_fewer_running(running: set[Future[None]], count: int) -> set[Future[None]]:
    while len(running) >= count:
        done, running = wait(running, return_when=FIRST_COMPLETED)
        for future in done:
            future.result()
    return running


def _plan_tasks(direction: Direction, tally: CopyProgress) -> Iterator[Callable[[], None]]:
    batch: list[Item] = []
    size = 0
    for item in direction.items():
        if item.size > SMALL_BYTES_MAX:
            yield partial(_copy_large, direction, tally, item)
            continue
        if len(batch) == BULK_OBJECTS_MAX or size + item.size > BULK_BYTES_MAX:
            yield partial(_copy_batch, direction, tally, batch)
            batch, size = [], 0
        batch.append(item)
        size += item.size
    if batch:
        yield partial(_copy_batch, direction, tally, batch)


def _copy_batch(direction: Direction, tally: CopyProgress, batch: Sequence[Item]) -> None:
    direction.copy_small(batch)
    tally.report_bytes(sum(item.size for item in batch))


def _copy_large(direction: Direction, tally: CopyProgress, item: Item) -> None:
    meter = Meter(tally)
    with tally.catch_file_errors(item.path):
        direction.copy_large(item, meter)
    meter.advance_to(item.size)


def _report_total_bytes(direction: Direction, nodes: Nodes, counted: Callable[[int], None]) -> None:
    """Adds up the sizes of all source items, and passes the total to the callback `counted`."""
    with suppress(Stopped, DwError):  # the copy itself hits and reports the same error
        total = 0
        for size in direction.sizes():
            nodes.raise_if_stopped()
            total += size
        counted(total)
