"""What reaches the log, in which form, and what never does."""

import ast
import io
import json
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog

import dwd
from dwd.api.rest import telemetry as rest
from dwd.api.s3 import telemetry as s3
from dwd.base.redaction import REDACTED
from dwd.runtime.observability import logs, metrics, recent_lines
from dwd.runtime.observability.logs import Level
from tests.support.fakes.manual_clock import ManualClock


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


class Full(io.StringIO):
    def write(self, _text: str) -> int:
        raise OSError(28, "No space left on device")


@pytest.fixture(autouse=True)
def _undone() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    structlog.reset_defaults()
    structlog.contextvars.clear_contextvars()
    root.handlers[:] = handlers
    root.setLevel(level)
    logging.captureWarnings(capture=False)


def written(stream: io.StringIO) -> list[dict[str, Any]]:
    return [json.loads(line) for line in stream.getvalue().splitlines()]


def test_line_is_json_with_logger_level_time_and_node_when_not_a_terminal() -> None:
    stream = io.StringIO()
    logs.configure(node="00000000000000a1", stream=stream)
    structlog.get_logger("dwd.raft").info("elected", group=1, term=4)
    (line,) = written(stream)
    assert line.pop("timestamp").endswith("Z")
    assert line == {
        "event": "elected",
        "logger": "dwd.raft",
        "level": "info",
        "node": "00000000000000a1",
        "group": 1,
        "term": 4,
    }


def test_node_is_the_configured_one_when_a_line_brings_another() -> None:
    stream = io.StringIO()
    logs.configure(node="n1", stream=stream)
    structlog.get_logger("dwd.raft").info("elected", node=42)
    assert written(stream)[0]["node"] == "n1"


def test_line_is_text_when_on_a_terminal() -> None:
    stream = Terminal()
    logs.configure(stream=stream)
    structlog.get_logger("dwd.raft").info("elected", group=1)
    assert "elected" in stream.getvalue()
    assert not stream.getvalue().startswith("{")


def test_form_is_the_one_asked_for_when_set() -> None:
    terminal, pipe = Terminal(), io.StringIO()
    logs.configure(stream=terminal, as_json=True)
    structlog.get_logger("dwd.raft").info("elected")
    logs.configure(stream=pipe, as_json=False)
    structlog.get_logger("dwd.raft").info("elected", group=1)
    assert written(terminal)[0]["event"] == "elected"
    assert "elected" in pipe.getvalue()
    assert "\x1b" not in pipe.getvalue()


def test_context_is_in_every_line_when_bound() -> None:
    stream = io.StringIO()
    logs.configure(stream=stream)
    with structlog.contextvars.bound_contextvars(request_id="r-1", group=2):
        structlog.get_logger("dwd.gateway").info("put")
    structlog.get_logger("dwd.gateway").info("after")
    inside, outside = written(stream)
    assert (inside["request_id"], inside["group"]) == ("r-1", 2)
    assert "request_id" not in outside


def test_lines_below_the_level_are_not_written() -> None:
    stream = io.StringIO()
    logs.configure(level=Level.WARNING, stream=stream)
    log = structlog.get_logger("dwd.raft")
    log.info("quiet")
    log.warning("loud")
    assert [line["event"] for line in written(stream)] == ["loud"]


@pytest.mark.parametrize(
    "key",
    [
        "secret",
        "secret_key",
        "secret_access_key",
        "password",
        "join_token",
        "token",
        "Authorization",
        "private_key",
        "x-amz-security-token",
        "x_amz_signature",
        "cookie",
        "credentials",
        "passphrase",
        "key_material",
        "sse_customer_key",
        "Set-Cookie",
        "secrets",
        "token_hex",
    ],
)
def test_value_is_redacted_when_its_key_says_secret(key: str) -> None:
    stream = io.StringIO()
    logs.configure(stream=stream)
    structlog.get_logger("dwd.gateway").info("request", **{key: "hunter2"}, headers={"a": [{key: "hunter2"}]})
    assert "hunter2" not in stream.getvalue()
    assert written(stream)[0][key] == REDACTED


@pytest.mark.parametrize("key", ["access_key", "key", "bucket", "token_count", "keys", "secretary", "tokens_left"])
def test_value_is_kept_when_its_key_only_resembles_a_secret(key: str) -> None:
    stream = io.StringIO()
    logs.configure(stream=stream)
    structlog.get_logger("dwd.gateway").info("request", **{key: "plain"})
    assert written(stream)[0][key] == "plain"


def test_value_is_redacted_when_nested_too_deep_to_look() -> None:
    deep: object = {"password": "hunter2"}
    for _ in range(20):
        deep = {"inner": deep}
    stream = io.StringIO()
    logs.configure(stream=stream)
    structlog.get_logger("dwd.gateway").info("request", body=deep)
    assert "hunter2" not in stream.getvalue()


@pytest.mark.parametrize("stream", [io.StringIO(), Terminal()], ids=["json", "terminal"])
def test_traceback_shows_no_local_variables_when_an_error_is_logged(stream: io.StringIO) -> None:
    logs.configure(stream=stream)
    disguised = "hunter" + str(2)
    try:
        {}["lost"]
    except KeyError:
        structlog.get_logger("dwd.meta").exception("failed")
    assert "KeyError" in stream.getvalue()
    assert disguised not in stream.getvalue()


def test_line_is_one_line_and_parses_when_values_are_hostile() -> None:
    stream = io.TextIOWrapper(io.BytesIO(), encoding="utf-8")
    logs.configure(stream=stream)
    hostile = 'a\n{"event":"forged"}\x1b[2J\udcff'
    structlog.get_logger("dwd.gateway").info("put", object_key=hostile, digest=b"\x00\xff", other={1, 2}.__class__)
    stream.seek(0)
    (line,) = [json.loads(text) for text in stream.read().splitlines()]
    assert line["event"] == "put"
    assert line["object_key"] == hostile
    assert line["digest"] == "00ff"


def test_libraries_write_in_the_same_form_when_they_use_standard_logging() -> None:
    stream = io.StringIO()
    logs.configure(node="a1", stream=stream)
    logging.getLogger("asyncio").error("Task exception was never retrieved: %s", "x")
    logging.getLogger("aiohttp.access").info("GET /")
    (line,) = written(stream)
    assert (line["logger"], line["level"], line["node"]) == ("asyncio", "error", "a1")
    assert line["event"] == "Task exception was never retrieved: x"


def test_daemon_goes_on_and_counts_when_lines_cannot_be_written() -> None:
    (dropped,) = [found for found in metrics.instruments() if found.name == "dwd.logs.dropped"]
    assert isinstance(dropped, metrics.Counter)
    before = dropped.values().get((), 0)
    logs.configure(stream=Full())
    structlog.get_logger("dwd.raft").info("elected")
    logging.getLogger("grpc").error("boom")
    closed = io.StringIO()
    logs.configure(stream=closed)
    closed.close()
    structlog.get_logger("dwd.raft").info("elected")
    assert dropped.values()[()] - before == 3


def test_warning_is_remembered_when_a_flood_of_lines_follows() -> None:
    logs.configure(stream=io.StringIO())
    log = structlog.get_logger("dwd.test")
    log.warning("the needle", password="hunter2")
    for number in range(600):
        log.info("hay", number=number, load="x" * 1_000)
    log.info("huge", load="x" * recent_lines.LINE_BYTES_MAX)
    warnings, lines = recent_lines.WARNINGS.text(), recent_lines.ALL.text()
    assert json.loads(warnings.splitlines()[-1])["password"] == REDACTED
    assert (b"the needle" in lines, len(lines) <= 512 * 1024) == (False, True)
    assert [json.loads(line).get("number") for line in lines.splitlines()[-2:]] == [599, None]


@pytest.mark.parametrize("source", ["REST 401", "REST 403", "S3 500", "a library"])
def test_flood_is_cut_short_and_counted_and_hides_no_other_line(source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "BURST_BYTES", 2_000)
    logs.configure(stream=(stream := io.StringIO()), clock=(clock := ManualClock()))
    for module in (s3, rest):
        monkeypatch.setattr(module, "_LOG", structlog.get_logger("dwd.test"))

    def request(number: int) -> None:
        if source == "a library":
            logging.getLogger("aiohttp").error(str(number))
            return
        record = s3.AccessRecord(request_id=str(number), method="GET", status=int(source[-3:]), error="e")
        if source == "S3 500":
            s3.record_request(record, 0.0, clock, log=False)
        else:
            rest.record_request(record, 0.0, clock)

    for number in range(100):
        request(number)
    kept = len(written(stream))
    assert 2_000 <= len(stream.getvalue()) < 2_500
    structlog.get_logger("dwd.test").info("elected")
    clock.advance(60)
    request(100)
    other, last = written(stream)[kept:]
    assert (other["event"], last["left_out"]) == ("elected", 100 - kept)


def test_lines_that_were_asked_for_have_no_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "BURST_BYTES", 0)
    logs.configure(level=Level.DEBUG, stream=(stream := io.StringIO()))
    structlog.get_logger("dwd.test").debug("detail")
    structlog.get_logger("dwd.test").info("access", **{logs.UNLIMITED: True})
    assert [logs.UNLIMITED in line for line in written(stream)] == [False, False]
    assert "probe" in logs.render_line("probe")


def test_text_form_escapes_events_fields_and_tracebacks() -> None:
    logs.configure(stream=(stream := Terminal()))
    key = "\x1b]0;x\x9b\u202e"
    structlog.get_logger("dwd.test").error("failed", key=key, keys=[key], exc_info=ValueError(key))
    logging.getLogger("library").warning("no %s\nforged", key)
    assert stream.getvalue().count(ascii(key)[1:-1]) == 4
    assert "\nforged" not in stream.getvalue()


def test_text_form_escapes_a_quoted_field_once() -> None:
    logs.configure(stream=(stream := Terminal()))
    structlog.get_logger("dwd.test").error("failed", key="a b\x1b\r\n")
    assert r"'a b\x1b\r\n'" in stream.getvalue()


@pytest.mark.slow
def test_every_warning_says_what_to_do() -> None:
    """An event that needs no action is logged as info."""
    sources = {path: path.read_text() for path in Path(dwd.__file__).parent.rglob("*.py")}
    without_hint = [
        f"{path}:{call.lineno}"
        for path, source in sources.items()
        for call in (ast.walk(ast.parse(source)) if ".warning(" in source else ())
        if isinstance(call, ast.Call)
        and getattr(call.func, "attr", "") == "warning"
        and not any(keyword.arg == "hint" for keyword in call.keywords)
    ]
    assert without_hint == []
