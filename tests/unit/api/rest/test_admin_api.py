"""The admin API as JSON: the same services as gRPC's, at the places that the protos give them."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
from google.protobuf import descriptor_pool, json_format, message_factory

from dwd.api.admin.rpc import validation
from dwd.api.admin.rpc.invoker import AdminInvoker
from dwd.api.admin.rpc.validation import ValidationServicer
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.api.rest.rpc.examples import EXAMPLES
from dwd.api.rest.rpc.table import BODY_BYTES_MAX, admin_endpoints, admin_tags
from dwd.base.errors import Conflict, NotFound, OutcomeUnknown, Unavailable
from dwd.meta.core.control.rows import TokenRole
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.current import record_audit_change
from dwd.net.middleware.request import Request
from dwd.net.rpc.guard import peer_of
from dwd.objects.core.content_validator import DOCUMENT_BYTES_MAX
from dwd.pb.admin.v1 import jobs_pb2 as pb
from tests.support.fakes.features import servicers_of
from tests.support.fakes.rest import Answer, Rest, rest

NOT_OFFERED = {
    "Admin/PutObject",  # /api/v1/blobs does these
    "Admin/GetObject",
    "Admin/StatObject",
    "Admin/DeleteObject",
    "Admin/ListNeighbours",
    "Admin/ListObjects",
    "Sql/RunQuery",  # POST /api/v1/sql does it, for users too
    *(name.removeprefix(PREFIX) for name in METHODS if name.startswith(f"{PREFIX}Bulk/")),
    *(name.removeprefix(PREFIX) for name in METHODS if name.startswith(f"{PREFIX}Browsing/")),  # the console's
    "Audit/ExportAudit",  # a stream of bytes
    "Audit/FollowAudit",  # over REST one asks with the cursor
    "Audit/ReadAnchors",  # of use only to a verifier
    "Attestation/ExportEvidence",  # a stream of bytes
    "Conflicts/GetConflictSide",  # a stream of bytes
    "Console/CreateLink",  # whoever has a token signs in with that
    "Consensus/TellEpoch",  # what dwctl asks before it believes a node
    "Consensus/Inspect",  # documents that nodes alone read
    "Diagnosis/GetPiece",  # dwctl redacts these, and REST would not
    "Diagnosis/MeasurePart",  # puts load on a node
    "Operators/RenewOperator",  # of the certificate that calls
}


class JobsServicer:  # methods are named as gRPC names them
    """Jobs as a test says. `told`: what watching yields, and what it raises."""

    def __init__(self) -> None:
        self.told: list[Any] = []
        self.watching = asyncio.Event()
        self.left = asyncio.Event()

    async def StartJob(self, request: pb.StartJobRequest, context: Any) -> pb.StartJobReply:  # noqa: N802
        if request.kind == "slow":
            raise OutcomeUnknown("meta.outcome_unknown", "no answer came in time")
        return pb.StartJobReply(job=f"{request.kind} for {peer_of(context)}")

    async def SetJob(self, request: pb.SetJobRequest, _context: Any) -> pb.JobInfo:  # noqa: N802
        return pb.JobInfo(job=request.job, state=pb.JobAction.Name(request.action))

    async def ListJobs(self, request: pb.ListJobsRequest, _context: Any) -> pb.ListJobsReply:  # noqa: N802
        jobs = [pb.JobInfo(job=f"j{n}", kind=request.kind, over=request.over) for n in range(request.limit)]
        return pb.ListJobsReply(jobs=jobs)

    async def GetJob(self, request: pb.GetJobRequest, _context: Any) -> pb.JobInfo:  # noqa: N802
        raise Unavailable("meta.unavailable", f"node n3 does not answer for {request.job}", hint="start n3")

    async def WatchJob(self, request: pb.WatchJobRequest, _context: Any) -> AsyncIterator[pb.JobInfo]:  # noqa: N802
        record_audit_change("watched", "", request.job)
        try:
            for one in self.told:
                if isinstance(one, Exception):
                    raise one
                yield pb.JobInfo(job=request.job, state=one)
            self.watching.set()
            await asyncio.Event().wait()
        finally:
            self.left.set()

    PlanJob = Explain = GetJob


UNASKED: Any = None
"""What stands behind methods that no test here calls."""


@pytest.fixture
def jobs() -> JobsServicer:
    return JobsServicer()


@pytest.fixture
async def api(jobs: JobsServicer) -> AsyncIterator[Rest]:
    """Calls go with an admin's token."""
    async with rest(more=endpoints_of(jobs, ValidationServicer(UNASKED))) as made:
        made.word = made.tokens.add(TokenRole.ADMIN)
        yield made


def test_every_method_that_operators_may_call_has_a_place_or_is_known_to_need_none() -> None:
    offered = {endpoint.operation.name for endpoint in endpoints_of()}
    wanted = {name.removeprefix(PREFIX) for name, access in METHODS.items() if access.roles} - NOT_OFFERED
    assert {name.replace("_", "") for name in offered} == {name.split("/")[1].lower() for name in wanted}
    assert set(EXAMPLES) <= {name.split("/")[1] for name in wanted}
    assert all(admin_tags().values()), "each service says what it is about"


async def test_description_lets_requests_leave_out_what_answers_always_tell() -> None:
    async with rest(more=endpoints_of()) as api:
        document = (await api.call("GET", "/api/v1/openapi.json", token="")).json
    told = document["components"]["schemas"]
    assert "required" not in told["Scope"], "CreateToken takes it, GetToken tells it"
    assert "scopes" in told["Token"]["required"]


@pytest.mark.parametrize("method", EXAMPLES)
def test_example_is_a_request(method: str) -> None:
    operation = next(
        endpoint.operation for endpoint in endpoints_of() if endpoint.operation.name.replace("_", "") == method.lower()
    )
    assert operation.body is not None
    name = str(operation.body.schema["$ref"]).rpartition("/")[2]
    kind = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(f"dwd.admin.v1.{name}"))
    json_format.ParseDict(EXAMPLES[method], kind())


async def test_body_path_and_query_become_the_request(api: Rest) -> None:
    started = await api.call("POST", "/api/v1/jobs", {"kind": "scrub", "plan_hash": "x"})
    assert started.json["job"].startswith("scrub for token/dwt_")
    paused = await api.call("PATCH", "/api/v1/jobs/j7", {"action": "JOB_ACTION_PAUSE"})
    assert (paused.json["job"], paused.json["state"]) == ("j7", "JOB_ACTION_PAUSE")
    listed = (await api.call("GET", "/api/v1/jobs?limit=120&over=true&kind=scrub")).json
    assert [job["job"] for job in listed["jobs"]] == [f"j{n}" for n in range(120)]
    assert (listed["jobs"][0]["over"], listed["jobs"][0]["done"], listed["more"]) == (True, 0, False)
    told = json_format.ParseDict(listed, pb.ListJobsReply())
    assert told.jobs[119].kind == "scrub", "every parser of the mapping takes it"


@pytest.mark.parametrize(
    ("method", "path", "body", "code"),
    [
        ("POST", "/api/v1/jobs", b"[]", "rest.bad_body"),
        ("POST", "/api/v1/jobs", b'{"kind": 5}', "rest.bad_body"),
        ("POST", "/api/v1/jobs", b'{"kind": "\\ud800"}', "rest.bad_body"),
        ("POST", "/api/v1/jobs", b'{"kind": "a", "kind": "b"}', "rest.bad_body"),
        ("POST", "/api/v1/jobs", b'{"other": 1}', "rest.bad_body"),
        ("POST", "/api/v1/jobs", b'{"kind":' + b"[" * 50_000, "rest.bad_body"),
        ("POST", "/api/v1/jobs", b" " * (BODY_BYTES_MAX + 1), "rest.body_too_large"),
        ("PATCH", "/api/v1/jobs/j7", b'{"job": "j8"}', "rest.bad_path"),
        ("GET", "/api/v1/jobs?limit=x", b"", "rest.bad_query"),
        ("GET", "/api/v1/jobs?limit=3000000000", b"", "rest.bad_query"),
        ("GET", "/api/v1/jobs?over=yes", b"", "rest.bad_query"),
        ("GET", "/api/v1/jobs?page=2", b"", "rest.bad_query"),
        ("GET", "/api/v1/jobs/j1?over=true", b"", "rest.bad_query"),
        ("DELETE", "/api/v1/jobs", b"", "rest.method_not_allowed"),
        ("GET", "/api/v1/job", b"", "rest.no_such_path"),
    ],
)
async def test_request_is_refused_when_it_is_not_as_declared(
    api: Rest, method: str, path: str, body: bytes, code: str
) -> None:
    answer = await api.call(method, path, body or None, {"Content-Type": "application/json"})
    assert answer.code == code
    assert 400 <= answer.status < 500
    assert answer.json["next"]


async def test_operators_are_told_what_applications_are_not(api: Rest) -> None:
    answer = await api.call("GET", "/api/v1/jobs/j1")
    assert (answer.status, answer.code) == (503, "meta.unavailable")
    assert (answer.json["detail"], answer.json["next"]) == ("node n3 does not answer for j1", "start n3")


async def test_roles_are_those_of_operators(api: Rest) -> None:
    for role, may in ((TokenRole.AUDITOR, False), (TokenRole.OPERATOR, True), (TokenRole.WRITER, False)):
        answer = await api.call("POST", "/api/v1/jobs", {"kind": "scrub"}, token=api.tokens.add(role))
        assert (answer.status, answer.code) == ((200, "") if may else (403, "access.role"))
    assert (await api.call("GET", "/api/v1/jobs", token=api.tokens.add(TokenRole.AUDITOR))).status == 200


async def test_cluster_without_a_quorum_is_looked_at_but_not_changed(api: Rest) -> None:
    api.tokens.trouble = Unavailable("meta.control_stale", "no quorum has confirmed it for 9 s")
    assert (await api.call("GET", "/api/v1/jobs")).status == 200
    refused = await api.call("POST", "/api/v1/jobs", {"kind": "scrub"})
    assert (refused.status, refused.code) == (503, "meta.control_stale")


async def test_largest_document_is_tried_by_the_rules_of_a_bucket(api: Rest, monkeypatch: pytest.MonkeyPatch) -> None:
    tried = list[bytes]()

    async def try_rules(*arguments: Any) -> None:
        tried.append(arguments[-1])

    monkeypatch.setattr(validation, "try_rules", try_rules)
    head = bytes(DOCUMENT_BYTES_MAX)
    request = {"key": "a.json", "size": len(head), "head": base64.b64encode(head).decode()}
    answer = await api.call("POST", "/api/v1/buckets/photos/rules:test", request)
    assert (answer.json["accepted"], tried) == (True, [head])


async def test_nobody_is_told_to_repeat_what_may_have_begun_a_job(api: Rest) -> None:
    answer = await api.call("POST", "/api/v1/jobs", {"kind": "slow"})
    assert (answer.status, answer.json["retryable"]) == (504, False)


async def test_idempotency_key_is_refused_where_nobody_keeps_it(api: Rest) -> None:
    answer = await api.call("POST", "/api/v1/jobs", {"kind": "scrub"}, {"Idempotency-Key": "k"})
    assert answer.code == "rest.idempotency_not_offered"


async def test_stream_is_a_line_for_each_answer_and_says_why_it_ended(api: Rest, jobs: JobsServicer) -> None:
    jobs.told = ["running", "done", Conflict("job.fenced", "another runner took it")]
    answer = await api.call("GET", "/api/v1/jobs/j1:watch")
    assert answer.headers["Content-Type"] == "application/jsonl"
    *results, last = lines(answer)
    assert [line["result"]["state"] for line in results] == ["running", "done"]
    assert (last["error"]["code"], last["error"]["status"]) == ("job.fenced", 409)
    jobs.told = [NotFound("job.not_found", "no such job")]
    assert (await api.call("GET", "/api/v1/jobs/j1:watch")).status == 404


async def test_method_that_streams_adds_to_the_record_of_its_request(jobs: JobsServicer) -> None:
    middleware, seen, jobs.told = (
        Middleware(),
        list[Request](),
        ["running", Conflict("job.fenced", "another runner took it")],
    )
    middleware.observers.append(seen.append)
    async with rest(more=endpoints_of(jobs), middleware=middleware) as api:
        await api.call("GET", "/api/v1/jobs/j1:watch", token=api.tokens.add(TokenRole.ADMIN))
    assert [one.after for one in seen] == ["watched=j1"]


async def test_stream_ends_when_its_client_is_gone(api: Rest, jobs: JobsServicer) -> None:
    jobs.told = ["running"]
    _reader, writer = await asyncio.open_connection("127.0.0.1", api.port)
    writer.write(f"GET /api/v1/jobs/j1:watch HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {api.word}\r\n\r\n".encode())
    async with asyncio.timeout(20):
        await jobs.watching.wait()
        writer.close()
        await jobs.left.wait()


async def test_bytes_are_base64_both_ways(api: Rest) -> None:
    value = base64.b64encode(b"UPPER").decode()
    answer = await api.call("POST", "/api/v1/fields/bucket.name:test", {"value": value})
    assert (answer.json["accepted"], answer.json["broken"]["name"]) == (False, "characters")
    (field,) = (await api.call("GET", "/api/v1/fields?name=bucket.name")).json["fields"]
    assert field["name"] == "bucket.name"


def lines(answer: Answer) -> list[Any]:
    return [json.loads(line) for line in answer.body.splitlines()]


def endpoints_of(*servicers: object) -> Any:
    return admin_endpoints(AdminInvoker(servicers_of(*servicers), Middleware()))
