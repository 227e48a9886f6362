"""The Python client, over real gRPC to a server that answers as the test says."""

import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from dwctl import Client, errors
from dwctl.client import AdminClient
from dwctl.scripting import connections
from dwd.base import wire
from dwd.pb.admin.v1 import admin_pb2, jobs_pb2

LOST = object()
PLAN = jobs_pb2.JobPlanInfo(hash="abc", lines=["move it"])


class Server(grpc.GenericRpcHandler):
    """`replies` has the next replies of each method."""

    def __init__(self) -> None:
        self.replies: dict[str, list[Any]] = {}
        self.requests: list[bytes] = []
        self.opened = self.closed = 0
        self.down = False

    def service(self, handler_call_details: Any) -> Any:
        def answer(requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
            self.requests += requests
            reply = self.replies[handler_call_details.method.rpartition("/")[2]].pop(0)
            if isinstance(reply, errors.DwError):
                context.set_trailing_metadata([(wire.METADATA_KEY, wire.encode(reply))])
            if reply is LOST or isinstance(reply, errors.DwError):
                context.abort(grpc.StatusCode.UNAVAILABLE, "lost")
            yield reply.SerializeToString()

        return grpc.stream_stream_rpc_method_handler(answer)


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    handler = Server()

    @contextmanager
    def connect(_cluster: object, **_options: object) -> Iterator[AdminClient]:
        if handler.down:
            raise errors.Unavailable("dwctl.unreachable", "no node responds")
        handler.opened += 1
        try:
            with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
                yield AdminClient(channel, address)
        finally:
            handler.closed += 1

    monkeypatch.setattr(connections, "connect", connect)
    monkeypatch.setattr(connections, "REUSE_SECONDS", 3600)
    with ThreadPoolExecutor(1) as threads:
        listener = grpc.server(threads, [handler])
        address = f"127.0.0.1:{listener.add_insecure_port('127.0.0.1:0')}"
        listener.start()
        yield handler
        listener.stop(None).wait()


@pytest.fixture
def client(server: Server, cluster: Path) -> Iterator[Client]:
    with Client(cluster) as client:
        yield client


def test_calls_share_a_connection_and_raise_the_nodes_error(client: Client, server: Server) -> None:
    server.replies["SetUser"] = [errors.NotFound("user.not_found", "no bob"), admin_pb2.User(name="ann")]
    with pytest.raises(errors.NotFound, match="no bob"):
        client.set_user(name="bob")
    assert client.set_user(name="ann", enabled=False).name == "ann"
    assert [admin_pb2.SetUserRequest.FromString(sent).HasField("enabled") for sent in server.requests] == [False, True]
    client.close()
    assert (server.opened, server.closed) == (1, 1)


def test_old_connection_is_replaced(client: Client, server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "REUSE_SECONDS", 0)
    server.replies["ListUsers"] = [admin_pb2.ListUsersReply()] * 2
    client.list_users()
    client.list_users()
    assert (server.opened, server.closed) == (2, 1)


def test_only_reads_are_repeated_when_the_node_is_lost(client: Client, server: Server) -> None:
    server.replies = {"ListUsers": [LOST, admin_pb2.ListUsersReply()], "CreateUser": [LOST, admin_pb2.User()]}
    client.list_users()
    assert server.opened == 2
    with pytest.raises(errors.OutcomeUnknown):
        client.create_user(name="ann")
    assert len(server.requests) == 3


def test_streams_go_both_ways(client: Client, server: Server) -> None:
    server.replies = {"PutObject": [admin_pb2.Object(key="k")], "WatchJob": [jobs_pb2.JobInfo(job="j1")]}
    assert client.put_object([admin_pb2.PutObjectRequest()] * 2).key == "k"
    assert len(server.requests) == 2
    assert [state.job for state in client.watch_job(job="j1")] == ["j1"]


@pytest.mark.parametrize(
    "mistake",
    [
        lambda client: client.create_user(name=5),
        lambda client: client.create_iam_role(name="etl", users="ann"),
        lambda client: client.query_audit(filter={"buckit": "b"}),
        lambda client: client.plan("class.dispose", bucket="b", prefix=None),
        lambda client: client.wait("heal=dune"),
        lambda client: client.wait("heal=done", timeout=-1),
        lambda client: Client(""),
    ],
)
def test_nothing_is_sent_when_an_argument_is_wrong(client: Client, server: Server, mistake: Any) -> None:
    with pytest.raises(errors.InvalidArgument):
        mistake(client)
    assert not server.opened


def test_plan_starts_only_itself_and_its_failure_is_typed(client: Client, server: Server) -> None:
    failed = jobs_pb2.JobInfo(job="j1", over=True, state="failed", error_code="shard.stuck")
    server.replies = {"PlanJob": [PLAN], "StartJob": [jobs_pb2.StartJobReply(job="j1")], "WatchJob": [failed]}
    plan = client.plan("shard.move", shard=3, from_="n1", force=True)
    assert "move it" in str(plan)
    with pytest.raises(errors.JobFailed) as raised:
        plan.run()
    assert (raised.value.code, raised.value.fields) == ("shard.stuck", {"job": "j1"})
    assert jobs_pb2.StartJobRequest.FromString(server.requests[1]) == jobs_pb2.StartJobRequest(
        kind="shard.move", arguments={"shard": "3", "from": "n1"}, force=True, plan_hash="abc"
    )


def test_booleans_are_spelled_as_the_job_reads_them(client: Client, server: Server) -> None:
    server.replies["PlanJob"] = [PLAN]
    client.plan("backup.run", full=True)
    assert jobs_pb2.PlanJobRequest.FromString(server.requests[0]).arguments == {"full": "true"}


def test_unfinished_job_is_never_taken_for_done(client: Client, server: Server) -> None:
    running = jobs_pb2.JobInfo(job="j1", state="running")
    server.replies = {"GetJob": [running] * 2, "WatchJob": [running]}
    job = client.job("j1")
    with pytest.raises(errors.WaitTimeout):
        client.wait("job/j1=done", timeout=0)
    for server.down in False, True:
        with pytest.raises(errors.OutcomeUnknown, match=r"job\.not_over"):
            job.wait(timeout=0)


def test_command_line_starts_without_the_client() -> None:
    check = "import sys, dwctl.main; sys.exit(bool({'grpc', 'dwctl.scripting'} & set(sys.modules)))"
    subprocess.run([sys.executable, "-c", check], check=True)


@pytest.mark.campaign
def test_mypy_sees_arguments_and_results() -> None:
    """Strict mypy fails on an ignore comment that hides no error."""
    script = """from dwctl import Client
size: int = Client().list_buckets(limit=1).buckets[0].bytes
Client().create_bucket(nam="b")  # type: ignore[call-arg]
Client().create_bucket(name=1)  # type: ignore[arg-type]
Client().create_buckit()  # type: ignore[attr-defined]
Client().set_job(action="STOP")  # type: ignore[arg-type]
Client().plan("scrub").run().stat  # type: ignore[attr-defined]
"""
    command = [sys.executable, "-m", "mypy", "--config-file=", "--strict", "--follow-imports=silent", "-c", script]
    subprocess.run(command, check=True, cwd=Path(__file__).parents[3])
