"""The session's state machine, without sockets: messages in, messages out."""

import datetime as dt
import struct
from decimal import Decimal

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from dwd.base.errors import DwError, Unauthenticated
from dwd.features.sql.core.statements import Mode, Value
from dwd.features.sql.postgres.core.frontend import MESSAGE_BYTES_MAX
from dwd.features.sql.postgres.core.parameters import ARRAY_BYTES_MAX, ELEMENTS_MAX
from dwd.features.sql.postgres.core.session import PORTALS_MAX, QUERIES_A_TEXT_MAX, STATEMENTS_MAX
from dwd.features.sql.postgres.core.settings import DEFAULTS, initial_settings, timeout_seconds
from dwd.features.sql.postgres.core.types import BY_OID
from tests.support.fakes.postgres_client import (
    FLUSH,
    SYNC,
    bind,
    close,
    describe,
    execute,
    message,
    messages_in,
    parse,
    query,
    told,
)
from tests.support.features.postgres import Client
from tests.support.sampling import examples


@pytest.mark.parametrize(
    ("texts", "answer"),
    [
        (["rows 2"], "T D(0) D(1) C(SELECT 2) Z(I)"),
        (["", " ; -- ping", "/* a */"], "I Z(I) I Z(I) I Z(I)"),
        (["rows 1 then fail"], "T D(0) E(22000) Z(I)"),
        (
            ["BEGIN READ ONLY; rows 0", "begin", "END"],
            "C(BEGIN) T C(SELECT 0) Z(T) N(25001) C(BEGIN) Z(T) C(COMMIT) Z(I)",
        ),
        (
            ["begin; fail", "rows 1", "show timezone", "commit"],
            "C(BEGIN) E(42601) Z(E) E(25P02) Z(E) E(25P02) Z(E) C(ROLLBACK) Z(I)",
        ),
        (
            ['begin; savepoint "A"; fail', "rollback to a", 'rollback to "A"; release "A"'],
            "C(BEGIN) C(SAVEPOINT) E(42601) Z(E) E(3B001) Z(E) C(ROLLBACK) C(RELEASE) Z(T)",
        ),
        (
            ["rollback", "savepoint a", "begin; commit and chain"],
            "N(25P01) C(ROLLBACK) Z(I) E(25P01) Z(I) C(BEGIN) C(COMMIT) Z(T)",
        ),
        (["begin isolation level serializable"], "E(22023) Z(I)"),
        (
            ["set session characteristics as transaction read only", "show transaction isolation level"],
            "C(SET) Z(I) T D(read committed) C(SHOW) Z(I)",
        ),
        (
            ["SET application_name = 'it''s; all'", "reset all"],
            "C(SET) S(application_name=it's; all) Z(I) C(RESET) S(application_name) Z(I)",
        ),
        (
            ["begin; set application_name to a", "rollback"],
            "C(BEGIN) C(SET) S(application_name=a) Z(T) C(ROLLBACK) S(application_name) Z(I)",
        ),
        (
            ["begin; set local dwd.purpose = care; commit; show dwd.purpose"],
            "C(BEGIN) C(SET) C(COMMIT) T D C(SHOW) Z(I)",
        ),
        (["set application_name = a; fail"], "C(SET) E(42601) Z(I)"),
        (
            ["set time zone 'Mars/Gale'", "set threads = 9", "set server_version = '1'"],
            "E(22023) Z(I) E(42704) Z(I) E(55P02) Z(I)",
        ),
        (
            ['set search_path = "$user", public; discard all; deallocate all'],
            "C(SET) C(DISCARD ALL) C(DEALLOCATE ALL) Z(I)",
        ),
        (["deallocate nope", "begin; discard all"], "E(26000) Z(I) C(BEGIN) E(25001) Z(E)"),
        (['set time zone "europe/berlin"'], "C(SET) S(TimeZone=Europe/Berlin) Z(I)"),
        (["begin; rows 1;; rows 0; commit;"], "C(BEGIN) T D(0) C(SELECT 1) T C(SELECT 0) C(COMMIT) Z(I)"),
        (["rows 0; /* /* ; */ */"], "T C(SELECT 0) Z(I)"),
        (["rows 0; fail; rows 1"], "T C(SELECT 0) E(42601) Z(I)"),
        (
            ["SET SESSION AUTHORIZATION DEFAULT;UNLISTEN *;SELECT pg_advisory_unlock_all();CLOSE ALL"],
            "C(SET) C(UNLISTEN) T D C(SELECT 1) C(CLOSE CURSOR ALL) Z(I)",
        ),
        (
            ["declare C cursor for rows 7; fetch c; move 2 in c; fetch absolute 5 c; fetch all from c", "fetch c"],
            (
                "C(DECLARE CURSOR) T D(0) C(FETCH 1) C(MOVE 2) T D(4) C(FETCH 1) T D(5) D(6) C(FETCH 2) Z(I) "
                "E(34000) Z(I)"
            ),
        ),
        (
            ["declare c cursor with hold for rows 2", "move prior c", "fetch c; close c; fetch c"],
            "C(DECLARE CURSOR) Z(I) E(0A000) Z(I) T D(0) C(FETCH 1) C(CLOSE CURSOR) E(34000) Z(I)",
        ),
        (
            ["begin; declare c cursor with hold for rows 2; rollback; fetch c"],
            "C(BEGIN) C(DECLARE CURSOR) C(ROLLBACK) E(34000) Z(I)",
        ),
        (
            ["declare c cursor with hold for rows 9 wide then fail", "move all c", "fetch c"],
            "C(DECLARE CURSOR) Z(I) E(22000) Z(I) E(34000) Z(I)",
        ),
        (
            ["declare c cursor for rows 1", "declare c scroll cursor for rows 1", "declare"],
            "E(25P01) Z(I) E(0A000) Z(I) E(42601) Z(I)",
        ),
        (["copy (rows 0) to stdout; copy (rows 0 then fail) to stdout"], "H c C(COPY 0) H E(22000) Z(I)"),
    ],
)
def test_simple_queries_are_answered_as_postgresql_does(texts: list[str], answer: str) -> None:
    assert Client()(*texts) == answer


@pytest.mark.parametrize(
    "text",
    [
        "x ';' \";\" $a$;$a$ E'\\';' (;) -- ;",
        "copy t to 'file'",
        "copy t from stdin",
        "show tables",
        "begin /* /* */ ; */ x",
        "--" + "x" * 5000 + " begin\nx",
    ],
)
def test_all_that_is_no_command_reaches_the_guard_whole_and_in_its_place(text: str) -> None:
    client = Client()
    client(f"reset all;{text}")
    assert [statement.text for statement in client.statements] == [" " * len("reset all;") + text]


def test_text_holds_a_bounded_number_of_queries_and_the_watch_sees_what_follows_each() -> None:
    client = Client()
    assert client("rows 0;" * (QUERIES_A_TEXT_MAX + 1)).endswith("C(SELECT 0) E(54000) Z(I)")
    assert (len(client.statements), client.statements[-1].following) == (QUERIES_A_TEXT_MAX, ";rows 0;")


@pytest.mark.parametrize(
    "options", ["(", "(format xml)", "csv csv", "binary header", "delimiter 'ab'", "quote '!'", "encoding 'latin1'"]
)
def test_copy_with_bad_options_starts_no_query(options: str) -> None:
    client = Client()
    assert (client(f"copy t to stdout {options}"), client.statements) == ("E(22023) Z(I)", [])


def test_small_cursor_frees_its_slot_and_a_fetch_can_be_suspended() -> None:
    client = Client()
    client("begin", parse("declare c cursor for rows 9"), bind(), execute())
    assert not client.open
    assert client(parse("fetch 3 c"), bind(), execute(rows=2), execute(rows=2)) == "1 2 D(0) D(1) s D(2) C(FETCH 1)"


def test_query_runs_once_for_describe_and_execute_and_is_suspended_at_each_limit() -> None:
    client = Client()
    assert client("begin", parse("rows 5"), bind(portal="p"), describe(b"P", "p"), execute("p", 2), SYNC) == (
        "C(BEGIN) Z(T) 1 2 T D(0) D(1) s Z(T)"
    )
    assert (
        client(execute("p", 2), execute("p", 2), execute("p"), SYNC) == "D(2) D(3) s D(4) C(SELECT 1) C(SELECT 0) Z(T)"
    )
    assert [statement.mode for statement in client.statements] == [Mode.RUN]


def test_suspended_query_ends_with_its_transaction() -> None:
    client = Client()
    assert client(parse("rows 9"), bind(), execute(rows=1), FLUSH) == "1 2 D(0) s"
    assert client.open
    assert (client(SYNC, execute(), SYNC), client.open) == ("Z(I) E(34000) Z(I)", {})


def test_error_in_a_pipeline_skips_all_up_to_sync() -> None:
    one, bad = (parse("rows 1"), bind(), execute()), (parse("fail"), bind(), execute())
    assert Client()(*one, *bad, *one, "rows 1", SYNC, *one, SYNC) == (
        "1 2 D(0) C(SELECT 1) 1 2 E(42601) Z(I) 1 2 D(0) C(SELECT 1) Z(I)"
    )


def test_result_is_refused_when_its_types_differ_from_the_description() -> None:
    client = Client()
    assert client(parse("changes", "s"), describe(b"S", "s"), bind("s"), execute(), SYNC) == ("1 t T 2 E(0A000) Z(I)")
    assert [statement.mode for statement in client.statements] == [Mode.DESCRIBE, Mode.RUN]


def test_session_keeps_a_bounded_number_of_statements_portals_and_bytes() -> None:
    client = Client()
    assert client(*(parse("rows 1", f"s{n}") for n in range(STATEMENTS_MAX + 1)), SYNC).endswith("1 E(54000) Z(I)")
    assert client(*(bind("s0", f"p{n}") for n in range(PORTALS_MAX + 1)), SYNC).endswith("2 E(54000) Z(I)")
    held = [step for n in range(5) for step in (parse("x" * 1_000_000, "s"), bind("s", f"p{n}"), close(b"S", "s"))]
    assert Client()(*held, SYNC) == "1 2 3 " * 4 + "E(54000) Z(I)"


def test_revocation_in_mid_query_ends_the_session() -> None:
    with pytest.raises(Unauthenticated):
        Client()("revoked")


@pytest.mark.parametrize(
    ("oid", "binary", "raw", "value"),
    [
        (0, False, b"it's", "it's"),
        (16, False, b"off", False),
        (17, False, b"\\x00ff", b"\x00\xff"),
        (20, True, b"\x80" + bytes(7), -(2**63)),
        (701, False, b"-Infinity", float("-inf")),
        (1700, True, struct.pack("!HhHHHH", 2, 0, 0x4000, 3, 12, 3450), Decimal("-12.345")),
        (1700, True, struct.pack("!HhHHH", 1, 2, 0, 0, 1), Decimal(100_000_000)),
        (1082, True, struct.pack("!i", -1), dt.date(1999, 12, 31)),
        (1184, True, struct.pack("!q", 1), dt.datetime(2000, 1, 1, 0, 0, 0, 1, dt.UTC)),
        (1114, True, struct.pack("!q", -(2**63)), "-infinity"),
        (1009, False, rb'{ a b ,"c,\"\\",NULL,"NULL"}', ("a b", 'c,"\\', None, "NULL")),
        (1007, True, struct.pack("!8i", 1, 1, 23, 2, 1, 4, 7, -1), (7, None)),
    ],
)
def test_parameters_arrive_as_values(oid: int, *, binary: bool, raw: bytes, value: Value) -> None:
    client = Client()
    client(parse("rows 0", oids=[oid]), bind(values=[raw], binary=binary), execute())
    assert repr(client.statements[0].parameters["1"]) == repr(value)


@pytest.mark.parametrize(
    ("oid", "raw", "state"),
    [
        (23, b"secret", "22P02"),
        (701, b"1e400", "22P02"),
        (25, b"secret\xff", "22021"),
        (1007, b"{%s}" % b",".join([b"1"] * (ELEMENTS_MAX + 1)), "54000"),
        (1009, b"{%s}" % (b"x" * ARRAY_BYTES_MAX), "54000"),
    ],
    ids=["number", "range", "encoding", "length", "bytes"],
)
def test_bad_parameter_is_refused_and_not_repeated(oid: int, raw: bytes, state: str) -> None:
    answer = Client().raw(parse("rows 0", oids=[oid]), bind(values=[raw]))
    assert told(answer) == f"1 E({state})"
    assert b"secret" not in answer


def test_startup_takes_options_and_ignores_the_drivers_time_zone() -> None:
    options = r"-c dwd.purpose=treatment --statement-timeout=2s -c application_name=a\ b"
    begun = initial_settings({"database": "dwd", "options": options, "TimeZone": "Asia/Tokyo", "DateStyle": "ISO"})
    assert (begun["dwd.purpose"], begun["application_name"], begun["timezone"]) == ("treatment", "a b", "UTC")
    assert timeout_seconds(begun) == 2


@pytest.mark.parametrize(
    "head", [b"Q\0\0\0\3", b"Q\xff\xff\xff\xff", b"P" + (MESSAGE_BYTES_MAX + 1).to_bytes(4), message(b"p")]
)
def test_impossible_length_or_type_ends_the_connection_before_any_body_came(head: bytes) -> None:
    with pytest.raises(DwError, match=r"sql\.protocol"):
        Client().raw(head)


NAMES, KINDS = st.sampled_from(["", "a"]), st.sampled_from([b"S", b"P"])
TEXTS = st.sampled_from(
    ["rows 3", "rows 1 then fail", "fail", "", "begin", "commit", "rollback", "show all", "discard all"]
) | st.sampled_from(
    ["declare a cursor for rows 9", "fetch 2 a", "move a", "rows 1; close a", "copy (rows 0) to stdout"]
)
WHOLE = st.one_of(
    st.builds(query, TEXTS),
    st.builds(parse, TEXTS, NAMES, st.lists(st.sampled_from(sorted(BY_OID)), max_size=1)),
    st.builds(bind, NAMES, NAMES, st.lists(st.binary(max_size=24), max_size=1), binary=st.booleans()),
    st.builds(describe, KINDS, NAMES),
    st.builds(execute, NAMES, st.integers(0, 2)),
    st.builds(close, KINDS, NAMES),
    st.sampled_from([SYNC, FLUSH]),
)
TRUNCATED = st.builds(
    lambda whole, size, more: message(whole[:1], whole[5:][:size], more),
    WHOLE,
    st.integers(0, 12),
    st.binary(max_size=3),
)


@settings(max_examples=examples(150))
@given(st.lists(WHOLE | WHOLE | TRUNCATED, max_size=20), st.integers(1, 40))
@example(
    [query("begin"), parse("rows 3"), bind(), execute(rows=1), parse("fail", "a"), bind("a", "a"), execute("a")], 1
)
def test_any_order_and_any_cut_of_messages_leaves_a_usable_session(messages: list[bytes], piece: int) -> None:
    client, data = Client(), b"".join(messages)
    answer = b"".join(client.raw(data[at : at + piece]) for at in range(0, len(data), piece))
    assert answer == Client().raw(data)
    kinds, sent = [kind for kind, _ in messages_in(answer)], [one[:1] for one in messages]
    assert sent.count(b"S") <= kinds.count("Z") <= sent.count(b"S") + sent.count(b"Q")
    assert client(SYNC, "rollback", "rows 1").endswith("C(ROLLBACK) Z(I) T D(0) C(SELECT 1) Z(I)")
    assert not client.open


@settings(max_examples=examples(150))
@given(
    st.sampled_from(sorted(BY_OID)),
    st.booleans(),
    st.binary(max_size=24) | st.text('{}",\\1.e-', max_size=9).map(str.encode),
)
def test_any_bytes_are_a_value_or_an_error_of_the_client(oid: int, binary: bool, raw: bytes) -> None:
    answer = Client()(parse("rows 0", oids=[oid]), bind(values=[raw], binary=binary))
    assert answer in {"1 2", "1 E(22P02)", "1 E(22021)", "1 E(08P01)", "1 E(54000)"}


def test_encoding_may_stand_in_quotes_as_asyncpg_sends_it() -> None:
    assert initial_settings({"database": "dwd", "client_encoding": "'utf-8'"}) == DEFAULTS
