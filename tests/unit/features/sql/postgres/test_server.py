"""The door on real sockets, over a twin of the queries: TLS, signing in, cancelling, and clients that misbehave."""

import asyncio
import math
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from ipaddress import ip_network
from typing import Any

import psycopg
import pytest
from scramp import ScramClient

from dwctl.dev.layout import DevFolder
from dwctl.dev.tls import ensure_s3_certificate
from dwd.base.errors import Unauthenticated, Unavailable
from dwd.features.intrusion.middleware import GUESSES
from dwd.features.sql.core.statements import Dialect
from dwd.features.sql.postgres import sign_in
from dwd.features.sql.postgres.core import frontend
from dwd.features.sql.postgres.core.frontend import Frame, Message
from dwd.features.sql.postgres.ports import PostgresOptions
from dwd.features.sql.postgres.server import PostgresServer
from dwd.features.sql.postgres.session_handler import RUNS_MAX, SessionContext
from dwd.features.sql.postgres.wiring import KeysAndTokens
from dwd.meta.core.control.rows import Standing
from dwd.net.http.proxies import TrustedProxies
from dwd.net.http.reloading_tls import ReloadingTls
from dwd.net.keys.api_tokens import parse_token_id
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.objects.authentication import Credential
from dwd.objects.values import Caller
from tests.support.fakes.counting_queries import CountingQueries
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.postgres_client import (
    GSS_REQUEST,
    SSL_REQUEST,
    bind,
    execute,
    message,
    parse,
    query,
    startup,
    told,
)
from tests.support.fakes.rest import MemoryTokens

PATIENCE_SECONDS = 60
SECRET = "s" * 40


class Keys:
    def __init__(self) -> None:
        self.known = {"ANN", "BOB", "CAY"}

    async def find(self, access_key: str) -> Credential | None:
        caller = Caller(user=access_key.lower(), access_key=access_key, admin=False)
        return Credential(caller=caller, secret=SECRET) if access_key in self.known else None


class Wire:
    """A client that writes bytes."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def ask(self, data: bytes) -> bytes:
        """Returns the next message."""
        self.writer.write(data)
        head = await asyncio.wait_for(self.reader.readexactly(5), PATIENCE_SECONDS)
        return head + await self.reader.readexactly(int.from_bytes(head[1:]) - 4)

    async def last(self, data: bytes = b"") -> str:
        """Returns all that comes until the server closes."""
        self.writer.write(data)
        return told(await asyncio.wait_for(self.reader.read(), PATIENCE_SECONDS))

    async def until_ready(self, data: bytes = b"") -> None:
        self.writer.write(data)
        while not (await self.ask(b"")).startswith(b"Z"):
            pass

    async def challenge(self, user: str, first: str) -> str:
        await self.ask(startup(user=user, database="dwd"))
        raw = first.encode()
        return (await self.ask(message(b"p", "SCRAM-SHA-256", len(raw).to_bytes(4), raw)))[9:].decode()

    async def sign_in(self, user: str = "ANN") -> tuple[str, str]:
        """Returns the two messages of SCRAM that it has sent."""
        client = ScramClient(["SCRAM-SHA-256"], "*", SECRET)
        client.set_server_first(await self.challenge(user, first := client.get_client_first()))
        client.set_server_final(
            (await self.ask(message(b"p", (final := client.get_client_final()).encode())))[9:].decode()
        )
        await self.until_ready()
        return first, final


class Door:
    def __init__(self, options: PostgresOptions) -> None:
        self.keys, self.queries, self.clock, self.middleware = Keys(), CountingQueries(), ManualClock(), Middleware()
        self.requests: list[Request] = []
        self.middleware.observers.append(self.requests.append)
        self.logoff_seconds, self.port = math.inf, 0
        self.wires: list[Wire] = []
        self.tokens = MemoryTokens()
        accounts = KeysAndTokens(self.keys, self.tokens, self.clock)
        means = SessionContext(
            queries=self.queries, accounts=accounts, clock=self.clock, logoff_seconds=lambda: self.logoff_seconds
        )
        self.server = PostgresServer(means, self.middleware, options)

    async def wire(self) -> Wire:
        self.wires.append(Wire(*await asyncio.open_connection("127.0.0.1", self.port)))
        return self.wires[-1]

    async def session(self, user: str = "ANN") -> Wire:
        wire = await self.wire()
        await wire.sign_in(user)
        return wire

    async def token_session(self, seconds: float) -> Wire:
        """Signs in with a token that expires after `seconds`."""
        word, wire = self.tokens.add(expires_unix_ms=self.clock.unix_ms() + int(seconds * 1000)), await self.wire()
        await wire.ask(startup(user=parse_token_id(word), database="dwd"))
        await wire.until_ready(message(b"p", word))
        return wire

    async def connect(self, **options: Any) -> psycopg.AsyncConnection[Any]:
        given = {"host": "127.0.0.1", "port": self.port, "dbname": "dwd", "user": "ANN", "password": SECRET, **options}
        return await psycopg.AsyncConnection.connect(autocommit=True, **given)


Opener = Callable[..., Awaitable[Door]]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> DevFolder:
    made = DevFolder(root=tmp_path_factory.mktemp("tls"))
    ensure_s3_certificate(made)
    return made


@pytest.fixture
async def open_door(folder: DevFolder) -> AsyncIterator[Opener]:
    doors: list[Door] = []

    async def opened(**changes: Any) -> Door:
        tls = ReloadingTls("sql", folder.s3_certificate, folder.s3_key)
        doors.append(Door(replace(PostgresOptions(tls=tls), **changes)))
        doors[-1].port = await doors[-1].server.start()
        return doors[-1]

    yield opened
    for door in doors:
        for wire in door.wires:
            wire.writer.transport.abort()
        await door.server.stop()


@pytest.fixture
async def door(open_door: Opener) -> Door:
    return await open_door()


async def within(event: asyncio.Event) -> None:
    await asyncio.wait_for(event.wait(), PATIENCE_SECONDS)


async def test_libpq_signs_in_with_channel_binding_and_its_queries_carry_the_purpose(
    door: Door, folder: DevFolder
) -> None:
    strict = {"sslmode": "verify-full", "sslrootcert": folder.s3_certificate, "channel_binding": "require"}
    async with await door.connect(**strict, options="-c dwd.purpose=treatment") as connection:
        assert await (await connection.execute("rows 2")).fetchall() == [("0",), ("1",)]
        await connection.execute("set dwd.purpose = payment; rows 0")
    [signed], [first, second] = door.requests, [requester.request for requester, _ in door.queries.asked]
    assert (signed.door, signed.effect, signed.who, signed.tls_version) == ("postgres", "sign-in", "user/ann", "1.3")
    assert [one.headers["x-dwd-purpose"] for one in (first, second)] == ["treatment", "payment"]
    assert len({signed.id, first.id, second.id}) == 3


async def test_unknown_keys_wrong_secrets_and_unknown_tokens_get_one_answer_and_count_as_guesses(door: Door) -> None:
    answers = set()
    for user, password in (("ANN", "wrong"), ("NOBODY", SECRET), ("dwt_" + "a" * 16, "wrong"), (SECRET, SECRET)):
        with pytest.raises(psycopg.OperationalError) as caught:
            await door.connect(user=user, password=password, sslmode="require")
        answers.add(str(caught.value))
    assert len(answers) == 1
    assert [(one.code in GUESSES, one.unproven, one.who) for one in door.requests] == [(True, True, "")] * 4
    assert door.requests[-1].credential == ""


async def test_challenge_does_not_tell_whether_a_key_exists(door: Door) -> None:
    known = await (await door.wire()).challenge("ANN", "n,,n=,r=abc")
    door.keys.known.clear()
    unknown = await (await door.wire()).challenge("ANN", "n,,n=,r=abc")
    assert known.split(",")[1:] == unknown.split(",")[1:]


async def test_name_in_scram_is_never_prepared(door: Door) -> None:
    """SASLprep would refuse this one, and would keep the event loop for long with a stranger's long one."""
    assert (await (await door.wire()).challenge("ANN", "n,,n=\ufffd,r=abc")).startswith("r=abc")


async def test_recorded_proof_cannot_be_replayed(door: Door) -> None:
    first, final = await (await door.wire()).sign_in()
    thief = await door.wire()
    await thief.challenge("ANN", first)
    assert await thief.last(message(b"p", final.encode())) == "E(28P01)"


@pytest.mark.parametrize("where", ["screens", "checks", "masks"])
async def test_lockout_answers_right_and_wrong_secrets_alike(door: Door, where: str) -> None:
    locked = Unauthenticated("security.locked_out", "the key is locked out")

    def refuse(_: Request) -> None:
        raise locked

    getattr(door.middleware, where).append((lambda _: locked) if where == "masks" else refuse)
    client, wire = ScramClient(["SCRAM-SHA-256"], "*", "wrong" if where == "masks" else SECRET), await door.wire()
    client.set_server_first(await wire.challenge("ANN", client.get_client_first()))
    assert await wire.last(message(b"p", client.get_client_final().encode())) == "E(28000)"
    assert [one.refused for one in door.requests] == [True]


async def test_other_machines_need_tls_or_a_proxy(open_door: Opener, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sign_in, "is_loopback", lambda _: False)
    assert await (await (await open_door()).wire()).last(startup(user="dwt_a")) == "E(28000)"
    await (await open_door(tls_proxy=True)).session()


async def test_bytes_in_the_clear_after_the_request_for_tls_end_the_connection(door: Door) -> None:
    assert await (await door.wire()).last(SSL_REQUEST + startup(user="ANN")) == "E(08P01)"


async def test_gssapi_is_declined_once_and_a_newer_protocol_is_negotiated_down(door: Door) -> None:
    wire, again = await door.wire(), await door.wire()
    for one in (wire, again):
        one.writer.write(GSS_REQUEST)
        assert await one.reader.readexactly(1) == b"N"
    assert await wire.ask(startup(3 << 16 | 2, **{"_pq_.new": "1"})) == message(b"v", b"\0\3\0\0\0\0\0\1", "_pq_.new")
    assert await again.last(GSS_REQUEST) == "E(08P01)"


@pytest.mark.parametrize(("protocol", "kind"), [("postgresql", b"R"), ("h2", b"E")])
async def test_client_may_begin_with_tls_if_it_names_the_protocol(
    door: Door, folder: DevFolder, protocol: str, kind: bytes
) -> None:
    context, wire = ssl.create_default_context(cafile=folder.s3_certificate), await door.wire()
    context.set_alpn_protocols([protocol])
    await wire.writer.start_tls(context, server_hostname="localhost")
    assert (await wire.ask(startup(user="ANN") if kind == b"R" else b""))[:1] == kind


@pytest.mark.parametrize(
    ("data", "answer"),
    [
        (b"GET / HTTP/1.1\r\n", "E(08P01)"),
        (startup(2 << 16), "E(0A000)"),
        (startup(user="A") + query("rows 1"), "R E(08P01)"),
    ],
)
async def test_stranger_gets_no_further_than_the_opening(door: Door, data: bytes, answer: str) -> None:
    assert (await (await door.wire()).last(data), door.queries.asked) == (answer, [])


async def test_client_that_does_not_sign_in_in_time_is_cut_and_a_session_is_not(door: Door) -> None:
    silent, session = await door.wire(), await door.session()
    await silent.ask(startup(user="ANN"))
    door.clock.advance(door.server.gate.limits.head_seconds + 1)
    door.server.gate.close_overdue()
    assert (await silent.last(), told(await session.ask(query("")))) == ("", "I")


async def test_sessions_are_bounded_for_each_user_and_for_all(open_door: Opener) -> None:
    door = await open_door(connections_max=8)
    for user, refusal in (("ANN", "user/ann already has 3 sessions"), ("BOB", "this node already has 6 sessions")):
        for _ in range(3):
            await door.session(user)
        with pytest.raises(psycopg.OperationalError, match=refusal):
            await door.connect(user=user, sslmode="require")


async def test_cancel_ends_the_query_and_not_the_session_and_needs_the_key(door: Door) -> None:
    async with await door.connect() as connection, asyncio.TaskGroup() as group:

        async def wait() -> None:
            with pytest.raises(psycopg.errors.QueryCanceled):
                await connection.execute("wait")
            assert await (await connection.execute("rows 1")).fetchall() == [("0",)]

        group.create_task(wait())
        await within(door.queries.begun)
        guess = message(b"", (80877102).to_bytes(4), connection.info.backend_pid.to_bytes(4), bytes(4))
        assert (await (await door.wire()).last(guess), door.queries.ended.is_set()) == ("", False)
        await connection.cancel_safe()


async def test_cancel_between_two_queries_ends_the_text(door: Door, monkeypatch: pytest.MonkeyPatch) -> None:
    async with await door.connect() as connection:
        find = door.keys.find

        async def cancel_first(access_key: str) -> Credential | None:
            if door.queries.asked:
                monkeypatch.undo()
                await connection.cancel_safe()
            return await find(access_key)

        monkeypatch.setattr(door.keys, "find", cancel_first)
        with pytest.raises(psycopg.errors.QueryCanceled):
            await connection.execute("rows 1; rows 2; rows 3")
        await connection.cancel_safe()  # it does nothing to an idle session
        await connection.execute("rows 4")
    assert [statement.text for _, statement in door.queries.asked] == ["rows 1", "rows 4"]


async def test_session_begins_in_the_time_zone_of_its_options(door: Door) -> None:
    async with await door.connect(options="-c TimeZone=asia/tokyo") as connection:
        await connection.execute("set time zone utc; set time zone local")
        assert connection.info.parameter_status("TimeZone") == "Asia/Tokyo"


@pytest.mark.parametrize(("options", "value"), [("", "duckdb"), ("-c dwd.dialect=postgres", "postgres")])
async def test_cluster_gives_the_default_dialect(open_door: Opener, options: str, value: str) -> None:
    async with await (await open_door(choose_dialect=lambda: Dialect.DUCKDB)).connect(options=options) as connection:
        await connection.execute("reset all")
        assert await (await connection.execute("show dwd.dialect")).fetchone() == (value,)


@pytest.mark.parametrize(("options", "value"), [("", "off"), ("-c dwd.infer_parameter_types=on", "on")])
async def test_node_gives_the_default_for_inferring_types(open_door: Opener, options: str, value: str) -> None:
    async with await (await open_door(infer_parameter_types=False)).connect(options=options) as connection:
        await connection.execute("reset all")
        assert await (await connection.execute("show dwd.infer_parameter_types")).fetchone() == (value,)


@pytest.mark.parametrize("text", ["wait", "rows 1000000 wide"])
async def test_query_ends_when_its_client_goes_away_and_never_runs_far_ahead_of_it(door: Door, text: str) -> None:
    wire = await door.session()
    wire.writer.write(query(text))
    await within(door.queries.begun)
    await (await door.session("BOB")).ask(query(""))
    wire.writer.transport.abort()
    await within(door.queries.ended)
    assert door.queries.parts < 1_000


async def test_session_holds_only_a_few_unfinished_results(door: Door) -> None:
    portals = (bind(portal=f"p{n}") + execute(f"p{n}", 1) for n in range(RUNS_MAX + 1))
    answer = await (await door.session()).last(parse("rows 9") + b"".join(portals) + message(b"X"))
    assert answer == "1 " + "2 D(0) s " * RUNS_MAX + "2 E(53300)"


async def test_all_sessions_together_read_one_large_message_in_a_turn_of_the_loop(
    door: Door, monkeypatch: pytest.MonkeyPatch
) -> None:
    wires, read = [await door.session() for _ in range(3)], list[Frame]()
    decode = frontend.decode

    def counted(frame: Frame) -> Message:
        read.append(frame)
        return decode(frame)

    monkeypatch.setattr(frontend, "decode", counted)
    for wire in wires:
        wire.writer.write(parse("x" * 4_000) * 4)
    async with asyncio.timeout(PATIENCE_SECONDS):
        while (before := len(read)) < 12:
            await asyncio.sleep(0)
            assert len(read) <= before + 1


async def test_revocation_ends_an_idle_session_and_no_other(door: Door) -> None:
    revoked, other = await door.session(), await door.session("BOB")
    door.keys.known.remove("ANN")
    door.server.on_accounts_changed()
    assert (await revoked.last(), told(await other.ask(query("")))) == ("E(28000)", "I")


async def test_idle_session_ends_when_its_token_expires(door: Door) -> None:
    expired, other = await door.token_session(0.05), await door.token_session(600)
    door.clock.advance(0.05)
    assert (await expired.last(), told(await other.ask(query("")))) == ("E(28000)", "I")


@pytest.mark.parametrize("stale", [False, True])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (query("declare c cursor with hold for rows 9"), query("fetch all from c")),
        (parse("rows 9") + bind(portal="p") + execute("p", 1) + message(b"S"), execute("p") + message(b"S")),
    ],
    ids=["cursor", "portal"],
)
async def test_open_result_gives_no_rows_when_the_token_has_expired(
    door: Door, before: bytes, after: bytes, stale: bool
) -> None:
    wire = await door.token_session(600)
    await wire.until_ready(query("begin"))
    await wire.until_ready(before)
    door.clock.advance(600)
    door.tokens.trouble = Unavailable("meta.control_stale", "the control state is stale") if stale else None
    answer = await wire.last(after + message(b"X"))
    assert (answer.startswith("E("), " " in answer) == (True, False), answer


@pytest.mark.parametrize("revoked", [False, True])
@pytest.mark.parametrize("text", ["wait", "copy (wait) to stdout"])
async def test_running_query_gives_no_rows_when_the_token_is_no_longer_valid(
    door: Door, text: str, revoked: bool
) -> None:
    wire = await door.token_session(600)
    wire.writer.write(query(text) + message(b"X"))
    await within(door.queries.begun)
    if revoked:
        door.tokens.rows = {name: replace(row, standing=Standing.DISABLED) for name, row in door.tokens.rows.items()}
        door.server.on_accounts_changed()
    else:
        door.clock.advance(600)
    door.queries.go.set()
    assert (await wire.last(), door.queries.ended.is_set()) == ("E(28000)", True)


async def test_automatic_logoff_counts_queries_and_not_pings(door: Door) -> None:
    door.logoff_seconds = 900
    async with await door.connect() as connection:
        for text in ("rows 1", "-- ping"):
            door.clock.advance(600)
            await connection.execute(text)
        door.clock.advance(600)
        with pytest.raises(psycopg.errors.IdleSessionTimeout):
            await connection.execute("rows 1")


@pytest.mark.parametrize("finishes", [True, False])
async def test_statement_may_finish_within_the_drain_while_idle_sessions_end(door: Door, finishes: bool) -> None:
    idle, busy = await door.session(), await door.session()
    busy.writer.write(query("wait"))
    await within(door.queries.begun)
    async with asyncio.timeout(PATIENCE_SECONDS), asyncio.TaskGroup() as group:
        group.create_task(door.server.stop(2 * PATIENCE_SECONDS if finishes else 0.01))
        assert await idle.last() == "E(57P01)"
        if finishes:
            door.queries.go.set()
    heard = await busy.last()
    assert (heard.endswith("E(57P01)"), "SELECT 1" in heard) == (True, finishes), heard


async def test_session_is_not_idle_for_a_drain_before_its_sync(door: Door) -> None:
    idle, busy = await door.session(), await door.session()
    await busy.ask(parse("rows 1") + message(b"H"))
    async with asyncio.TaskGroup() as group:
        group.create_task(door.server.stop(PATIENCE_SECONDS))
        await idle.last()
        assert "SELECT 1" in await busy.last(bind() + execute() + message(b"S"))


async def test_node_that_stops_says_so(door: Door) -> None:
    wire = await door.session()
    await door.server.stop()
    assert await wire.last() == "E(57P01)"


async def test_trusted_proxy_names_the_client(open_door: Opener) -> None:
    door = await open_door(tls_proxy=True, tcp_proxies=TrustedProxies([ip_network("127.0.0.1")], proxy_protocol=True))
    wire = await door.wire()
    wire.writer.write(b"PROXY TCP4 192.0.2.7 127.0.0.1 1 2\r\n")
    await wire.sign_in()
    assert [request.address for request in door.requests] == ["192.0.2.7"]
