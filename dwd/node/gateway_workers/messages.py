"""Defines the messages between a daemon and its gateway workers, the extra processes that serve S3.

The most frequent messages are binary, and the others are JSON.
"""

import json
import struct
from dataclasses import asdict, field
from enum import IntEnum, auto

from pydantic import BaseModel, ConfigDict, Field

from dwd.api.s3.core.access_lines import Touched
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.admission import Admission
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId, NodeId
from dwd.base.slo.meter import Count
from dwd.base.slo.objectives import Objective
from dwd.blocks.reports import Report
from dwd.meta.core.load_sketch import Traffic
from dwd.net.http.proxies import Sender
from dwd.net.middleware.refusal_log import Refusal
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.node.config.running import StoredCertificate
from dwd.node.config.settings import Settings
from dwd.objects.access.facts import RequestFacts
from dwd.runtime.observability.increments import Increments
from dwd.runtime.observability.recent_lines import NewLines
from dwd.runtime.observability.watched_requests import NewRequests, RequestFilter

ROUND = struct.Struct(">QQ")
"""The reply to a ReadIndex request: the Raft log index to read at, and the shard database's generation number."""
ROUND_REQUEST = struct.Struct(">Q")
"""One shard's id in a ReadIndex request. A request has one such entry per shard."""
ROUND_HEAD = struct.Struct(">Q?")
"""The header of a ReadIndex reply: the shard's id, and whether an error follows instead of a ROUND.

A message holds either one error, or any number of other replies.
"""
AGE = struct.Struct(">d")
"""The reply to `Verb.CONFIRM`: by how many seconds this node's copy of the cluster-wide state may be out of date."""


class _Message(BaseModel):
    model_config = ConfigDict(
        frozen=True,
        ser_json_bytes="base64",
        val_json_bytes="base64",
        ser_json_inf_nan="constants",
        hide_input_in_errors=True,
        defer_build=True,
    )

    def encode(self) -> bytes:
        return self.model_dump_json().encode()


class WorkerConfig(_Message):
    """The first message that a worker reads. The last five fields are file descriptors inherited from the daemon.

    * `line` is the socket for the worker's calls to the daemon.
    * `hatch` is the socket through which the worker opens streams to this node's devices.
    * `board` is the shared memory whose counters signal changes in cluster-wide state.
    * `sockets` are the listening sockets for S3 connections.
    * `rounds` is the socket for the worker's Raft ReadIndex requests.
    """

    number: int
    settings: Settings
    connections: int
    """The maximum number of S3 connections for the whole node."""
    bulk: BulkMode
    line: int
    hatch: int
    board: int
    sockets: tuple[int, ...]
    rounds: int = -1


class DaemonState(_Message):
    """The state that only the daemon knows. A heartbeat carries it when it has changed."""

    credential: Credential
    addresses: dict[NodeId, str]
    groups: dict[GroupId, tuple[int, int]]
    """The database generation number and the command set version of each usable Raft replica on this node.

    The generation number identifies the replica's current database. Quarantined replicas are left out, and so are
    witnesses, which have no state machine.
    """
    settings: Settings | None = None
    """The settings as they are now. A worker applies those of its S3 server."""
    s3_certificate: StoredCertificate | None = None
    objectives: tuple[Objective, ...] = ()
    suspects: frozenset[str] = frozenset()
    """The addresses, networks, credentials and callers that intrusion detection suspects.

    A worker must forward their requests to the daemon.
    """
    suspects_generation: int = 0
    stopping: Admission | None = None
    """Whether to keep answering clients or to refuse them while the daemon stops, or None if it is not stopping."""
    is_overloaded: bool = False
    is_setting_up: bool = False
    """If true, a worker forwards every request to the daemon, which knows when the setup ends."""
    traces: tuple[RequestFilter, ...] = ()
    """The filters of the running traces."""
    sampling_secret: bytes = Field(default=b"", repr=False)


class WorkerReport(_Message):
    """The reply to a heartbeat, with everything that the worker has collected since the last one."""

    metrics: Increments
    log: NewLines
    traced: NewRequests = ()
    reports: list[Report]
    leftovers: list[tuple[DeviceId, BlockId, int]]
    log_lines: list[tuple[str, bytes]]
    traffic: dict[GroupId, Traffic]
    """The load statistics, by shard, of the metadata reads that the worker answered without the daemon."""
    counts: list[Count]
    """The numbers of total and bad requests that the worker counted for each service level objective (SLO)."""
    requests: bytes
    """An encoded batch of the requests that the worker has finished. The daemon passes them to its middleware."""
    refusals: tuple[Refusal, ...] = ()
    silent: frozenset[NodeId] = frozenset()
    """The nodes that have not answered the worker."""
    more: bool
    """Whether the worker has more to report than fits in this message."""
    active: int
    leaving: bool
    """Whether the worker has received SIGTERM, and so asks the daemon to drain and replace it."""
    is_idle: bool = False
    """Whether the worker has had no request for several heartbeats, so that the daemon may skip heartbeats.

    An idle worker calls `Verb.WAKE` on the daemon when its next request arrives.
    """


class Step(IntEnum):
    """The next step of a request that a worker has forwarded to the daemon.

    It is the first byte of the daemon's reply to `Verb.PASS_ON` and `Verb.NEXT`.
    """

    WORKING = auto()
    WANTS_BODY = auto()
    HEAD = auto()
    PIECE = auto()
    END = auto()


@frozen(kw_only=False)
class Forwarded:
    """A request that a worker forwards to the daemon.

    Its strings may hold invalid UTF-8. It is encoded with the `json` module, which preserves such strings.
    """

    target: str = field(repr=False)
    headers: dict[str, str] = field(repr=False)
    record: AccessRecord
    traced: bool = False

    def encode(self) -> bytes:
        record = self.record
        fields = [record.request_id, record.method, record.operation, asdict(record.sender)]
        return json.dumps([self.target, self.headers, fields, self.traced]).encode()

    @classmethod
    def decode(cls, encoded: bytes) -> Forwarded:
        target, headers, (request_id, method, operation, sender), traced = json.loads(encoded)
        record = AccessRecord(request_id=request_id, method=method, operation=operation, sender=Sender(**sender))
        return cls(target, headers, record, traced)


def encode_head(reply: Reply, record: AccessRecord, spans: bytes) -> bytes:
    """Encodes a reply's status and headers, and the request's details for logs and traces."""
    facts = record.facts or RequestFacts()
    head = {"status": reply.status, "length": reply.length, "object_bytes": reply.object_bytes}
    fields = [record.caller, record.error, record.s3_error, record.reason, record.credential]
    fields += [facts.auth_type, facts.signature_version]
    touched = [asdict(item) for item in reply.touched]
    return json.dumps([head, dict(reply.headers), touched, fields, reply.stream is not None, spans.decode()]).encode()


def decode_head(encoded: bytes, record: AccessRecord) -> tuple[Reply, bool, bytes]:
    """Decodes the result of `encode_head`, and copies the request's details into `record`.

    Returns the reply without its body, whether the body is streamed, and the daemon's trace spans.
    """
    head, headers, touched, fields, streams, spans = json.loads(encoded)
    record.caller, record.error, record.s3_error, record.reason, record.credential, auth_type, version = fields
    record.facts = RequestFacts(auth_type=auth_type, signature_version=version)
    return Reply(**head, headers=headers, touched=[Touched(**item) for item in touched]), streams, spans.encode()
