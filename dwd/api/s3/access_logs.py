"""Puts the access logs of buckets into the buckets that they name.

Lines are kept in memory for a while, so a node that dies takes its last ones along: AWS promises no more. What one
node notes becomes an object of its own. It is put as by the owner of the bucket that is logged, who must be allowed to.
"""

from __future__ import annotations

import math
import secrets
from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime

import structlog
from aiohttp import web

from dwd.api.s3.core.access_lines import KIND, Access, LogTarget, Touched, decode_target, line, operation_name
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
"""Of all buckets; older lines of the busiest give way. As much again may be on its way into objects."""
OBJECT_BYTES_MAX = 4 * MIB
PUT_SECONDS = 30.0
LOOK_SECONDS = 1.0
"""How soon the worker notices that lines pile up."""
LINES_PER_TURN = 16
CLUSTER = Caller(user="", access_key="", admin=True)
"""Who looks up whose a bucket is."""

_LOST = metrics.counter(
    "dwd.gateway.log_lines_lost",
    "Access log lines dropped because the buffer was full or the target bucket was unavailable",
    "{line}",
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.gateway")


class AccessLogs:
    """Worker "gateway.access_logs". `note` is called for every request of a bucket."""

    name = "gateway.access_logs"

    def __init__(self, objects: Objects, clock: Clock, *, region: str, keep_seconds: float) -> None:
        self._objects = objects
        self._clock = clock
        self._region = region
        self._keep_seconds = keep_seconds
        self._lines: dict[str, deque[bytes]] = {}
        self._due: dict[str, float] = {}
        """When each bucket's first line has waited long enough, on the monotonic clock."""
        self._sizes = Counter[str]()
        self._kept = 0

    @property
    def idle_seconds(self) -> float:
        left = min(self._due.values()) - self._clock.monotonic() if self._due else self._keep_seconds
        return max(0.0, min(left, LOOK_SECONDS))

    def is_wanted(self, bucket: str) -> bool:
        """Whether the bucket's requests are logged, as far as this node knows."""
        try:
            return bool(bucket) and bool(self._objects.known_document(bucket, KIND))
        except DwError:
            return False

    def note(self, access: Access, touched: Sequence[Touched] = ()) -> Work[None]:
        """Keeps a line for the request, and one for each further object, where their buckets want it."""
        wanted = set(filter(self.is_wanted, {access.bucket, *(one.bucket for one in touched)}))
        if access.bucket in wanted:
            self._keep(access)
        brief = replace(access, request="", sent=0, referer="", agent="", host="")
        for count, one in enumerate((one for one in touched if one.bucket in wanted), 1):
            key, version = one.key[:KEY_BYTES_MAX], one.version[:KEY_BYTES_MAX]  # refused ones may have megabytes
            self._keep(
                replace(brief, operation=one.operation, bucket=one.bucket, key=key, version=version, error=one.error)
            )
            if count % LINES_PER_TURN == 0:
                yield

    def _keep(self, access: Access) -> None:
        self.keep_line(access.bucket, line(access))

    def hand_over(self, size: int) -> list[tuple[str, bytes]]:
        """Returns and forgets about so many bytes of lines, each with its bucket, for another process to put."""
        taken, enough = list[tuple[str, bytes]](), self._kept - size
        for bucket, waiting in list(self._lines.items()):
            while waiting and self._kept > enough:
                found = waiting.popleft()
                taken.append((bucket, found))
                self._kept -= len(found)
                self._sizes[bucket] -= len(found)
            if not waiting:
                del self._lines[bucket], self._due[bucket], self._sizes[bucket]
        return taken

    def keep_line(self, bucket: str, found: bytes) -> None:
        """Keeps a finished line for the bucket's next object."""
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
        return 0.0 if self._due else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Delivers what has waited long enough, and everything before room runs out."""
        await self.deliver(due_by=math.inf if self._kept >= OBJECT_BYTES_MAX else self._clock.monotonic())
        return Progress.IDLE

    async def deliver(self, *, due_by: float = math.inf) -> None:
        """Puts an object for each bucket, more where its lines are too many. Lines that come meanwhile wait."""
        found = {bucket: self._lines.pop(bucket) for bucket, due in self._due.items() if due <= due_by}
        self._due = {bucket: self._due[bucket] for bucket in self._lines}
        self._kept -= sum(map(self._sizes.pop, found))
        for bucket, waiting in found.items():
            while waiting:
                lines = _oldest(waiting)
                try:
                    await self._put(bucket, lines)
                except DwError as error:
                    _LOST.add(len(lines))
                    _log.warning("cannot write access log", bucket=bucket, lines=len(lines), error=error.message)

    async def _put(self, bucket: str, lines: list[bytes]) -> None:
        target = decode_target(self._objects.known_document(bucket, KIND))
        if target is None:
            return
        deadline = self._clock.monotonic() + PUT_SECONDS
        owner = (await self._objects.bucket(CLUSTER, bucket, deadline=deadline)).owner
        await self._objects.put(
            Caller(user=owner, access_key="", admin=False, facts=RequestFacts(proxy_tls=True)),  # nodes use TLS
            target.bucket,
            self._name_of(target, owner, bucket),
            GivenBody(b"".join(f"{owner} ".encode() + one for one in lines)),
            headers=ObjectHeaders(content_type="text/plain"),
            deadline=deadline,
        )

    def _name_of(self, target: LogTarget, owner: str, bucket: str) -> str:
        now = datetime.fromtimestamp(self._clock.unix_ms() / 1_000, UTC)
        partition = f"{owner}/{self._region}/{bucket}/{now:%Y/%m/%d}/" if target.partitioned else ""
        return f"{target.prefix}{partition}{now:%Y-%m-%d-%H-%M-%S}-{secrets.token_hex(8).upper()}"


def _oldest(waiting: deque[bytes]) -> list[bytes]:
    """Take as many as one object holds."""
    taken, size = list[bytes](), 0
    while waiting and size < OBJECT_BYTES_MAX:
        taken.append(waiting.popleft())
        size += len(taken[-1])
    return taken


def access_of(request: web.BaseRequest, record: AccessRecord, reply: Reply, seconds: float, unix_ms: int) -> Access:
    """Returns what the bucket's own log tells of a request."""
    head, facts = record.head, record.facts
    return Access(
        bucket=record.bucket,
        unix_ms=unix_ms,
        address=record.sender.address,
        requester=record.caller,
        request_id=record.request_id,
        operation=operation_name(head, Operation(record.operation)) if head else "",
        key=record.key,
        request=f"{request.method} {request.raw_path} HTTP/1.1",
        status=record.status,
        error=record.s3_error,
        sent=record.bytes_out,
        size=reply.object_bytes,
        milliseconds=round(seconds * 1_000),
        referer=request.headers.get("referer", ""),
        agent=request.headers.get("user-agent", ""),
        version=reply.headers.get("x-amz-version-id", ""),
        signature_version=facts.signature_version if facts else "",
        auth_type=facts.auth_type if facts else "",
        host=request.headers.get("host", ""),
        tls_version=record.sender.proxy_tls_version or record.sender.tls_version,
    )
