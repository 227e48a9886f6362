"""The three doors of SQL behind one face, and what a node must look like once its queries are over."""

import json
import os
import socket
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Protocol

from psycopg import pq

from dwctl.context import read_cluster
from dwctl.session import connected
from dwd.base.errors import DwError
from dwd.features.sql.core.errors import sqlstate
from dwd.features.sql.engine.pool import SPARES
from tests.support.daemons.harness import COMMAND_SECONDS, Cluster, until

Row = list[str | None]
"""Each value is the text that the door gave, so that no digit is lost."""


class Refused(Exception):
    """A query ended with an error."""

    def __init__(self, state: str, message: str) -> None:
        super().__init__(f"{state}: {message}")
        self.state = state


class Door(Protocol):
    def send(self, text: str, *values: str) -> AbstractContextManager[Iterator[Row]]:
        """Sends a query with the values of $1, $2 and so on. Leaving the block hangs up without a word."""
        ...


def ask(door: Door, text: str, *values: str) -> list[Row] | Refused:
    with door.send(text, *values) as rows:
        return outcome(rows)


def outcome(rows: Iterable[Row]) -> list[Row] | Refused:
    try:
        return list(rows)
    except Refused as refused:
        return refused


def state_of(found: list[Row] | Refused) -> str:
    return found.state if isinstance(found, Refused) else f"answered {found!r:.200}"


@dataclass(frozen=True, slots=True)
class Grpc:
    """An operator with a certificate, through the client of dwctl."""

    context: Path
    address: str

    @contextmanager
    def send(self, text: str, *values: str) -> Iterator[Iterator[Row]]:
        with connected(replace(read_cluster(self.context), nodes=()).with_addresses_first([self.address])) as client:
            parameters = {str(number): {"value": value} for number, value in enumerate(values, start=1)}
            request = client.sql_pb.RunQueryRequest(text=text, parameters=parameters)
            call = client.sql.RunQuery(request, timeout=COMMAND_SECONDS)
            try:
                yield self._rows(client.stream(lambda *_, **__: call, request, seconds=COMMAND_SECONDS))
            finally:
                call.cancel()

    def _rows(self, replies: Iterator[Any]) -> Iterator[Row]:
        rest = b""
        try:
            for reply in replies:
                *lines, rest = (rest + reply.rows.data).split(b"\n")
                yield from map(_decoded, lines)
        except DwError as error:
            raise Refused(sqlstate(error), f"{error} {error.hint}") from error
        assert reply.HasField("summary")


@dataclass(frozen=True, slots=True)
class Rest:
    """Whoever has a token. The rows come as a stream of JSON lines."""

    address: str
    token: str

    @contextmanager
    def send(self, text: str, *values: str) -> Iterator[Iterator[Row]]:
        kinds = {"Content-Type": "application/json", "Accept": "application/x-ndjson"}
        with closing(HTTPConnection(self.address, timeout=COMMAND_SECONDS)) as connection:
            body = json.dumps({"sql": text, "parameters": values})
            connection.request("POST", "/api/v1/sql", body, {"Authorization": f"Bearer {self.token}", **kinds})
            with closing(self._rows(connection)) as rows:
                yield rows

    def _rows(self, connection: HTTPConnection) -> Iterator[Row]:
        with connection.getresponse() as answer:
            last = {} if answer.status == 200 else {"error": json.load(answer)}
            for line in answer:
                if isinstance(last := _decoded(line), list):
                    yield last
        if problem := last.get("error"):
            raise Refused(problem.get("fields", {}).get("sqlstate", f"HTTP {answer.status}"), json.dumps(problem))
        assert "summary" in last


@dataclass(frozen=True, slots=True)
class Postgres:
    """Whoever has a key, through libpq."""

    address: str
    key: Sequence[str]
    options: str = ""

    @contextmanager
    def send(self, text: str, *values: str) -> Iterator[Iterator[Row]]:
        (host, port), (user, password) = self.address.split(":"), self.key
        connection = pq.PGconn.connect(
            f"host={host} port={port} dbname=dwd user={user} password={password} {self.options}".encode()
        )
        try:
            assert connection.status == pq.ConnStatus.OK, connection.get_error_message()
            if values:
                connection.send_query_params(text.encode(), [value.encode() for value in values])
            else:  # only the simple protocol lets several statements in
                connection.send_query(text.encode())
            connection.set_single_row_mode()
            yield self._rows(connection)
        finally:
            if connection.status == pq.ConnStatus.OK:
                with socket.socket(fileno=os.dup(connection.socket)) as line, suppress(OSError):
                    line.shutdown(socket.SHUT_RDWR)
            connection.finish()

    def _rows(self, connection: Any) -> Iterator[Row]:
        while (result := connection.get_result()) is not None:
            if result.status == pq.ExecStatus.FATAL_ERROR:
                state = result.error_field(pq.DiagnosticField.SQLSTATE) or b"no SQLSTATE"
                raise Refused(state.decode(), result.get_error_message())
            for row in range(result.ntuples):
                values = (result.get_value(row, column) for column in range(result.nfields))
                yield [None if value is None else value.decode() for value in values]


def _decoded(line: bytes) -> Any:
    return json.loads(line, parse_float=str, parse_int=str)


class Footprint:
    """What a node holds for queries. Make it when the node has answered one, and runs none."""

    def __init__(self, cluster: Cluster, name: str = "n1") -> None:
        self._cluster, self._name = cluster, name
        self._daemon = int((cluster.root / name / "dwd.pid").read_text())
        self._sockets = until("spare workers wait", lambda: len(self.workers()) == SPARES and self._sockets_now())

    def templates(self) -> list[int]:
        return [pid for pid in _children(self._daemon) if b"dwd.features.sql.worker" in _read(pid, "cmdline")]

    def workers(self) -> list[int]:
        """Returns the processes of queries. SPARES of them wait for the next queries."""
        return [pid for template in self.templates() for pid in _children(template)]

    def spills(self) -> list[Path]:
        return [Path(top, name) for top, _, names in os.walk(self._cluster.data(self._name) / "sql") for name in names]

    def wait_clean(self) -> None:
        """Waits until no process, socket or temporary file of a query is left."""

        def look() -> bool:
            assert len(self.templates()) <= 1
            assert len(self.workers()) <= SPARES, "a worker is left"
            assert not self.spills(), "a temporary file is left"
            assert self._sockets_now() <= self._sockets, "a socket is left"
            return True

        until("the queries have left nothing", look, seconds=20)

    def _sockets_now(self) -> int:
        """Leaves out the pooled streams to device processes and the node's channel to itself, which outlive a query."""
        devices = (pid for pid in _children(self._daemon) if b"dwd.node.device_processes" in _read(pid, "cmdline"))
        return _sockets(self._daemon) - sum(map(_sockets, devices)) - _sockets_to_itself(self._daemon)


def _sockets(pid: int) -> int:
    return sum(str(path.readlink()).startswith("socket:") for path in Path(f"/proc/{pid}/fd").iterdir())


def _sockets_to_itself(pid: int) -> int:
    own = {str(path.readlink()) for path in Path(f"/proc/{pid}/fd").iterdir()}
    rows = [line.split() for table in ("net/tcp", "net/tcp6") for line in _read(pid, table).decode().splitlines()[1:]]
    ends = {(row[1], row[2]) for row in rows if f"socket:[{row[9]}]" in own}
    return sum((remote, local) in ends for local, remote in ends)


def _children(parent: int) -> list[int]:
    pids = (int(path.name) for path in Path("/proc").glob("[0-9]*"))
    return [pid for pid in pids if _read(pid, "stat").rpartition(b")")[2].split()[1:2] == [b"%d" % parent]]


def _read(pid: int, name: str) -> bytes:
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except OSError:  # it has just ended
        return b""
