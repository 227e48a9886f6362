"""Delivers S3 server access logs to their target buckets.

Lines are buffered in memory, so a crash loses the latest ones. Delivery on AWS is also best effort. Each node writes
its own log objects. It acts as the owner of the logged bucket, so that owner needs write access to the target bucket.
"""

import math
import secrets
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime

import structlog
from aiohttp import web

from dwd.api.s3.core.access_lines import (
    KIND,
    Access,
    LogTarget,
    Touched,
    decode_target,
    format_access_line,
    operation_name,
)
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.units import MIB
from dwd.base.work import Work
from dwd.objects.access.facts import RequestFacts
from dwd.objects.bodies import GivenBody
from dwd.objects.ports import Objects
from dwd.objects.values import Caller, ObjectHeaders
from dwd.runtime import changes
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import UNTIL_CHANGE, Progress

KEPT_BYTES_MAX = 16 * MIB
"""The buffer limit for all buckets together. On overflow, the busiest bucket loses its oldest lines.

Lines that are being delivered may take up to the same amount of memory in addition.
"""
OBJECT_BYTES_MAX = 4 * MIB
PUT_SECONDS = 30.0
LOOK_SECONDS = 1.0
"""How often the worker checks whether buffered lines are piling up."""
LINES_PER_TURN = 16
CLUSTER = Caller(user="", access_key="", admin=True)
"""The internal caller that looks up the owners and ACLs of buckets."""

_LOST = metrics.counter(
    "dwd.gateway.log_lines_lost",
    "Access log lines dropped because the buffer was full or the target bucket was unavailable",
    "{line}",
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.gateway")


class AccessLogs:
    """The worker that buffers and delivers access logs. `record_request` is called for every request to a bucket."""

    name = "gateway.access_logs"

    def __init__(self, objects: Objects, clock: Clock, *, region: str, keep_seconds: float) -> None:
        self._objects = objects
        self._clock = clock
        self._region = region
        self._keep_seconds = keep_seconds
        self._lines: dict[str, deque[bytes]] = {}
        self._due: dict[str, float] = {}
        """When each bucket's buffered lines are due for delivery, on the monotonic clock."""
        self._sizes = Counter[str]()
        self._kept = 0

    @property
    def idle_seconds(self) -> float:
        """How long the worker sleeps before it checks again for lines that are due."""
        remaining = min(self._due.values()) - self._clock.monotonic() if self._due else self._keep_seconds
        return max(0.0, min(remaining, LOOK_SECONDS))

    def is_logged(self, bucket: str) -> bool:
        """Whether the bucket's requests are logged, as far as this node knows."""
        try:
            return bool(bucket) and bool(self._objects.known_document(bucket, KIND))
        except DwError:
            return False

    def record_request(self, access: Access, touched: Sequence[Touched] = ()) -> Work[None]:
        """Buffers a log line for the request and one for each object in `touched`. Skips buckets without logging."""
        logged = set(filter(self.is_logged, {access.bucket, *(item.bucket for item in touched)}))
        if access.bucket in logged:
            self._buffer_access(access)
        brief = replace(access, request="", sent=0, referer="", agent="", host="")
        for count, item in enumerate((item for item in touched if item.bucket in logged), 1):
            key, version = item.key[:KEY_BYTES_MAX], item.version[:KEY_BYTES_MAX]  # refused ones may have megabytes
            self._buffer_access(
                replace(brief, operation=item.operation, bucket=item.bucket, key=key, version=version, error=item.error)
            )
            if count % LINES_PER_TURN == 0:
                yield

    def _buffer_access(self, access: Access) -> None:
        self.buffer_line(access.bucket, format_access_line(access))

    def pop_lines(self, size: int) -> list[tuple[str, bytes]]:
        """Removes and returns about `size` bytes of (bucket, line) pairs, for another process to deliver."""
        batch, target_bytes = list[tuple[str, bytes]](), self._kept - size
        for bucket, waiting in list(self._lines.items()):
            while waiting and self._kept > target_bytes:
                entry = waiting.popleft()
                batch.append((bucket, entry))
                self._kept -= len(entry)
                self._sizes[bucket] -= len(entry)
            if not waiting:
                del self._lines[bucket], self._due[bucket], self._sizes[bucket]
        return batch

    def buffer_line(self, bucket: str, found: bytes) -> None:
        """Buffers a formatted line for the bucket's next log object."""
        self._lines.setdefault(bucket, deque()).append(found)
        self._due.setdefault(bucket, self._clock.monotonic() + self._keep_seconds)
        self._kept += len(found)
        self._sizes[bucket] += len(found)
        changes.notify()
        while self._kept > KEPT_BYTES_MAX:
            ((largest, _),) = self._sizes.most_common(1)
            size = len(self._lines[largest].popleft())
            self._sizes[largest] -= size
            self._kept -= size
            _LOST.add(1)

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster: until the next change, or 0 while lines are buffered."""
        return 0.0 if self._due else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Delivers the lines that are due, or all lines if the buffer is filling up."""
        await self.deliver(due_by=math.inf if self._kept >= OBJECT_BYTES_MAX else self._clock.monotonic())
        return Progress.IDLE

    async def deliver(self, *, due_by: float = math.inf) -> None:
        """Writes one or more log objects for each due bucket. Lines that arrive meanwhile stay buffered."""
        due_lines = {bucket: self._lines.pop(bucket) for bucket, due in self._due.items() if due <= due_by}
        self._due = {bucket: self._due[bucket] for bucket in self._lines}
        self._kept -= sum(map(self._sizes.pop, due_lines))
        for bucket, waiting in due_lines.items():
            while waiting:
                lines = _pop_batch(waiting)
                try:
                    await self._write_log_object(bucket, lines)
                except DwError as error:
                    _LOST.add(len(lines))
                    _log.warning(
                        "cannot write access log",
                        bucket=bucket,
                        lines=len(lines),
                        error=error.message,
                        hint="check that the target bucket exists and accepts writes",
                    )

    async def _write_log_object(self, bucket: str, lines: list[bytes]) -> None:
        target = decode_target(self._objects.known_document(bucket, KIND))
        if target is None:
            return
        deadline = self._clock.monotonic() + PUT_SECONDS
        owner = (await self._objects.bucket(CLUSTER, bucket, deadline=deadline)).owner
        await self._objects.put(
            Caller(user=owner, access_key="", admin=False, facts=RequestFacts(proxy_tls=True)),  # nodes use TLS
            target.bucket,
            self._build_key(target, owner, bucket),
            GivenBody(b"".join(f"{owner} ".encode() + entry for entry in lines)),
            headers=ObjectHeaders(content_type="text/plain"),
            deadline=deadline,
        )

    def _build_key(self, target: LogTarget, owner: str, bucket: str) -> str:
        now = datetime.fromtimestamp(self._clock.unix_ms() / 1_000, UTC)
        partition = f"{owner}/{self._region}/{bucket}/{now:%Y/%m/%d}/" if target.partitioned else ""
        return f"{target.prefix}{partition}{now:%Y-%m-%d-%H-%M-%S}-{secrets.token_hex(8).upper()}"


def _pop_batch(waiting: deque[bytes]) -> list[bytes]:
    """Removes and returns the oldest lines, enough for one log object."""
    batch, size = list[bytes](), 0
    while waiting and size < OBJECT_BYTES_MAX:
        batch.append(waiting.popleft())
        size += len(batch[-1])
    return batch


def build_access_entry(
    request: web.BaseRequest, record: AccessRecord, reply: Reply, seconds: float, unix_ms: int
) -> Access:
    """Builds the access log entry for an HTTP request."""
    return describe_access(request.raw_path, request.headers, record, reply, seconds, unix_ms)


def describe_access(
    target: str, headers: Mapping[str, str], record: AccessRecord, reply: Reply, seconds: float, unix_ms: int
) -> Access:
    head, facts = record.head, record.facts
    return Access(
        bucket=record.bucket,
        unix_ms=unix_ms,
        address=record.sender.address,
        requester=record.caller,
        request_id=record.request_id,
        operation=operation_name(head, Operation(record.operation)) if head else "",
        key=record.key,
        request=f"{record.method} {target} HTTP/1.1",
        status=record.status,
        error=record.s3_error,
        sent=record.bytes_out,
        size=reply.object_bytes,
        milliseconds=round(seconds * 1_000),
        referer=headers.get("referer", ""),
        agent=headers.get("user-agent", ""),
        version=reply.headers.get("x-amz-version-id", ""),
        signature_version=facts.signature_version if facts else "",
        auth_type=facts.auth_type if facts else "",
        host=headers.get("host", ""),
        tls_version=record.sender.proxy_tls_version or record.sender.tls_version,
    )
