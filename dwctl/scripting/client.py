"""Provides the Python client of the admin API.

`make proto` generates one method for each RPC. This module sends their calls, and adds planning and running jobs, and
waiting for conditions.

Invariant: a call that may change something is never sent twice.
"""

import math
import os
import time
import weakref
from collections.abc import Iterator, Mapping
from importlib import import_module
from typing import Any, Self

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from dwctl.client import AdminClient, translate
from dwctl.conditions import parse_condition, wait_until
from dwctl.context import find_cluster
from dwctl.credentials import now_unix_ms
from dwctl.jobs import require_done, submit_job, watch_job_states
from dwctl.plans import PLAN_SECONDS, format_plan, planning_timeout, to_agreed_plan
from dwctl.scripting.connections import Connections
from dwd.base.errors import InvalidArgument, OutcomeUnknown, Unavailable
from dwd.base.job_arguments import normalize_arguments
from dwd.base.quantities import parse_duration
from dwd.base.units import DAY_SECONDS
from dwd.pb.admin.methods import AdminMethods
from dwd.pb.admin.v1.jobs_pb2 import JobInfo, JobPlanInfo, StartJobRequest

Duration = float | str
"""Seconds, or a text such as "10m"."""
_PLANNING = frozenset({"PlanJob", "StartJob"})
PACKAGE = "dwd.pb.admin.v1"


class Client(AdminMethods):
    """Operates one cluster. It connects at the first call, and threads may share it. See `dwctl.errors` for errors.

    `context` is a context's name or path; the default is $DWCTL_CLUSTER, then the current context. `timeout` limits
    each call, but not streams, jobs or waits. A stream's request is sent when you start to iterate.
    """

    def __init__(self, context: str | os.PathLike[str] | None = None, *, timeout: Duration = PLAN_SECONDS) -> None:
        if context == "":  # an unset variable must not select the current cluster
            raise InvalidArgument("dwctl.arguments", "the context is empty", hint="name a context, or omit it")
        self._seconds = min(_parse_timeout(timeout), 365 * DAY_SECONDS)  # gRPC cannot take an infinite one
        self._connections = Connections(find_cluster(None if context is None else os.fspath(context)).path.absolute())
        weakref.finalize(self, self._connections.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connection. Jobs keep running."""
        self._connections.close()

    def plan(self, kind: str, /, *, force: bool = False, **arguments: str | int | bool) -> Plan:
        """Plans a job without changing anything. Raises SafetyRefused if the job is unsafe.

        `dwctl help jobs.md` lists kinds and arguments. Write `from_` for an argument that is a Python keyword.
        """
        texts = {name.removesuffix("_"): _format_argument(name, value) for name, value in arguments.items()}
        texts = normalize_arguments(kind, texts, now_unix_ms())
        info = self.plan_job(kind=kind, arguments=texts, force=force)
        return Plan(self._connections, StartJobRequest(kind=kind, arguments=texts, force=force), info)

    def job(self, job_id: str) -> Job:
        """Returns an existing job. Raises NotFound."""
        return Job(self._connections, self.get_job(job=job_id).job)

    def wait(self, condition: str, /, *conditions: str, timeout: Duration = "10m") -> None:
        """Waits until all conditions of `dwctl wait` hold together, such as "node/n3=up" and "lag<5s".

        At the timeout it raises WaitTimeout, or the last error if no node responds. A timeout of 0 checks once.
        """
        checks = {text: parse_condition(text) for text in (condition, *conditions)}
        wait_until(self._connections.connect, checks, time.monotonic() + _parse_timeout(timeout), lambda _: None)

    def _call(self, file: str, service: str, method: str, fields: dict[str, Any], *, changing: bool) -> Any:
        """Sends the RPC of a generated method. Calls that plan a job get at least the planning timeout."""
        seconds = max(self._seconds, planning_timeout(fields["kind"])) if method in _PLANNING else self._seconds
        return Method(file, service, method, changing=changing).call(self._connections, fields, seconds)


class Plan:
    """What a job would do. Printing it shows what `--dry-run` shows, and `info` has its warnings, steps and hash."""

    def __init__(self, connections: Connections, request: StartJobRequest, info: JobPlanInfo) -> None:
        self._connections = connections
        self._request = request
        self.info = info

    def __str__(self) -> str:
        return "\n".join(format_plan(self.info))

    def start(self) -> Job:
        """Starts exactly this plan. Raises Conflict if it has changed, or another operator started the job first."""
        with self._connections.connect() as admin:
            return Job(self._connections, submit_job(admin, self._request, to_agreed_plan(self.info)).job)

    def run(self, *, timeout: Duration = math.inf) -> JobInfo:
        """Starts the job, and waits as `Job.wait` does."""
        seconds = _parse_timeout(timeout)
        return self.start().wait(timeout=seconds)


class Job:
    """A job in the cluster. It keeps running when the script ends. `Client.set_job` pauses, resumes or cancels it."""

    def __init__(self, connections: Connections, job_id: str) -> None:
        self._connections = connections
        self.id = job_id

    def watch(self, *, timeout: Duration = math.inf) -> Iterator[JobInfo]:
        """Yields the job's state as it changes, until the job ends. If a node is lost, it asks another.

        Raises OutcomeUnknown job.not_over at the timeout, or if no node responds. The job keeps running then.
        """
        deadline = time.monotonic() + _parse_timeout(timeout)
        try:
            with self._connections.connect() as admin:
                yield from watch_job_states(admin, self.id, lambda _: None, deadline=deadline)
        except Unavailable as error:  # that class would tell the caller that nothing has changed
            message = f"cannot get the status of {self.id} from any node: {error.message}"
            raise OutcomeUnknown("job.not_over", message, hint="wait for the job again", job=self.id) from error

    def wait(self, *, timeout: Duration = math.inf) -> JobInfo:
        """Returns the finished job. Raises JobFailed, Conflict if it was cancelled or overtaken, or as `watch` does."""
        (info,) = (state for state in self.watch(timeout=timeout) if state.over)
        require_done(info)
        return info


class Method:
    """One method of the admin API."""

    def __init__(self, file: str, service: str, name: str, *, changing: bool) -> None:
        services = import_module(f"{PACKAGE}.{file}_pb2").DESCRIPTOR.services_by_name
        self._descriptor = services[service].methods_by_name[name]
        self._stub = getattr(import_module(f"{PACKAGE}.{file}_pb2_grpc"), f"{service}Stub")
        self._changing = changing

    def call(self, connections: Connections, fields: Mapping[str, Any], seconds: float) -> Any:
        """Sends the RPC, and returns its reply or an iterator over a stream's replies. Raises DwError.

        `seconds` is the timeout of a unary call. Streams have no time limit.
        """
        if self._descriptor.client_streaming:
            return self._send(connections, iter(fields["requests"]), None)
        request = self._build_request(fields)
        if self._descriptor.server_streaming:
            return self._stream(connections, request)
        try:
            return self._send(connections, request, seconds)
        except Unavailable as error:
            if error.code != "dwctl.connection_lost":  # only reads fail with this code
                raise
        return self._send(connections, request, seconds)

    def _build_request(self, fields: Mapping[str, Any]) -> Message:
        request_type = GetMessageClass(self._descriptor.input_type)
        request = request_type()
        for name, value in fields.items():
            # Protobuf would take a string for a list of its letters.
            if isinstance(value, str) and request.DESCRIPTOR.fields_by_name[name].is_repeated:
                raise self._make_argument_error(name, "takes several values, not a string")
            try:
                request.MergeFrom(request_type(**{name: value}))
            except TypeError, ValueError, AttributeError:  # their messages may quote a secret
                raise self._make_argument_error(name, f"does not accept this {type(value).__name__} value") from None
        return request

    def _make_argument_error(self, field: str, problem: str) -> InvalidArgument:
        message = f"argument {field} of {self._descriptor.name} {problem}"
        return InvalidArgument("dwctl.arguments", message, hint="see the method's signature with help()")

    def _get_stub_method(self, admin: AdminClient) -> Any:
        return getattr(self._stub(admin.channel), self._descriptor.name)

    def _send(self, connections: Connections, request: object, seconds: float | None) -> Any:
        with connections.borrow() as admin:
            try:
                return self._get_stub_method(admin)(request, timeout=seconds)
            except grpc.RpcError as error:
                raise translate(error, changing=self._changing, version=admin.version) from None

    def _stream(self, connections: Connections, request: Message) -> Iterator[Any]:
        with connections.borrow() as admin:
            try:
                yield from self._get_stub_method(admin)(request)
            except grpc.RpcError as error:
                raise translate(error, changing=self._changing, version=admin.version) from None


def _parse_timeout(timeout: Duration) -> float:
    seconds = parse_duration(timeout) if isinstance(timeout, str) else timeout
    if math.isnan(seconds) or seconds < 0:
        raise InvalidArgument(
            "dwctl.arguments", f"invalid timeout: {timeout}", hint='pass seconds, or a text like "5m"'
        )
    return seconds


def _format_argument(name: str, value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, str | int):
        return str(value)
    # Omitting a None could widen the job, as with a missing prefix.
    message = f"job argument {name} has the type {type(value).__name__}"
    raise InvalidArgument("dwctl.arguments", message, hint="pass a string, an integer or a boolean, or omit it")
