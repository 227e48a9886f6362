"""dwctl sql, against a node that answers with samples."""

import importlib
import io
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

from dwctl.cmdline.tree import insert_implied_verb
from dwctl.commands.features.sql import prompt, results
from dwctl.commands.features.sql.request import annotate_query_error
from dwctl.output import Output
from dwd.base.errors import InvalidArgument
from dwd.pb.admin.v1 import sql_pb2 as pb
from tests.support.cli.samples import SampleNode
from tests.support.cli.stage import Played, play, staged

HEAD = {"head": {"columns": [{"name": "name\x1b[2J", "type": "VARCHAR"}, {"name": "n", "type": "DECIMAL(38,2)"}]}}
ROWS = '["é\\u001b[31m\\n\u009b",12345678901234567890.10]\n[null,7.00]\n["NULL",null]\n'.encode()
SUMMARY = {"summary": {"rows": 3, "scanned_bytes": 2048, "seconds": 0.25}}
WHOLE = [HEAD, *({"rows": {"data": ROWS[at : at + 3]}} for at in range(0, len(ROWS), 3)), SUMMARY]


class Recording(SampleNode):
    def unary_stream(self, path: str, **options: object) -> Any:
        def call(request: Any, **more: Any) -> Any:
            self.given["asked"] = request, more["metadata"]
            return super(Recording, self).unary_stream(path, **options)(request)

        return call


@pytest.fixture(autouse=True)
def _stage(tmp_path: Path) -> Iterator[None]:
    with staged(tmp_path):
        yield


def ask(*words: str, replies: list[Any] = WHOLE, columns: int = 0) -> Played:
    return play(["sql", "query", "select $a", *words], SampleNode(given={"RunQuery": replies}), columns=columns)


@pytest.mark.parametrize(
    ("words", "implied"),
    [
        ([], True),
        (["select 1"], True),
        (["-f", "q.sql"], True),
        (["history"], False),
        (["-h"], False),
        (["histroy"], False),
    ],
)
def test_verb_query_may_be_left_out(words: list[str], implied: bool) -> None:
    assert insert_implied_verb(["sql", *words]) == ["sql", *["query"] * implied, *words]


def test_query_is_no_option_when_it_begins_with_a_comment() -> None:
    node, text = Recording(given={"RunQuery": WHOLE}), "-- sums\nselect 1"
    assert play(insert_implied_verb(["sql", text, "--quiet"]), node).code == 0
    assert node.given["asked"][0].text == text


def test_table_aligns_numbers_shows_null_and_tames_escapes() -> None:
    ran = ask(columns=80)
    assert [line for line in ran.out.splitlines() if "─" not in line] == [
        "name\\x1b[2J                             n",
        "é\\x1b[31m\\n\\x9b   12345678901234567890.10",
        "NULL                                 7.00",
        '"NULL"                               NULL',
    ]
    assert ran.err == "3 rows, 2 KiB scanned, 250 ms\n"


def test_pipe_gets_one_header_and_a_line_for_each_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(results, "TABLE_ROWS_MAX", 2)
    assert [line.split("\t")[1] for line in ask().out.splitlines()] == ["n", "12345678901234567890.10", "7.00", "NULL"]
    assert len(ask("--quiet").out.splitlines()) == 3


@pytest.mark.parametrize("columns", [0, 80])
def test_json_is_one_document_with_every_digit(columns: int) -> None:
    out = ask("--json", columns=columns).out
    found = json.loads(out, parse_float=str)
    assert found["rows"] == [["é\x1b[31m\n\u009b", "12345678901234567890.10"], [None, "7.00"], ["NULL", None]]
    assert (found["summary"]["rows"], "\u009b" in out) == (3, not columns)
    assert json.loads(ask("--json", replies=[HEAD, SUMMARY]).out)["rows"] == []


def test_rows_reach_their_file_when_a_terminal_shows_progress() -> None:
    rows = {"rows": {"data": b'["a",1]\n' * results.TABLE_ROWS_MAX}}
    replies = [HEAD, {"progress": {"fraction": 0.5}}, rows, SUMMARY]
    ran = play(["sql", "query", "x"], SampleNode(given={"RunQuery": replies}), watched=True)
    assert (ran.out.count("a\t1\n"), "50%" in ran.err) == (results.TABLE_ROWS_MAX, True)


@pytest.mark.parametrize("words", [["--json"], ["--output", "csv"], ["--quiet"]])
def test_export_shows_progress_on_a_terminal_unless_it_is_quiet(words: list[str]) -> None:
    node = SampleNode(given={"RunQuery": [HEAD, {"progress": {"fraction": 0.5}}, *WHOLE[1:]]})
    ran = play(["sql", "query", "x", *words], node, watched=True)
    assert (ran.out, "50%" in ran.err) == (ask(*words).out, words != ["--quiet"])


def test_result_without_a_summary_fails_and_is_not_well_formed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(results, "TABLE_ROWS_MAX", 1)
    as_json, as_csv, as_table = (ask(*words, replies=WHOLE[:-1]) for words in (["--json"], ["--output", "csv"], []))
    assert (as_json.code, as_csv.code, as_table.code) == (5, 5, 5)
    with pytest.raises(json.JSONDecodeError):
        json.loads(as_json.out)
    assert as_csv.out.endswith(f'\n"{results.INCOMPLETE}')
    assert as_table.out.endswith(results.INCOMPLETE)


def test_arrow_that_breaks_off_cannot_be_read(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    rows, stream = pa.table({"n": [1]}), io.BytesIO()
    writer = pa.ipc.new_stream(stream, rows.schema)
    writer.write_table(rows)
    printer = results.create_printer(Output(), arrow=True, plan=False)
    printer.add(stream.getvalue())
    printer.break_off()
    assert pa.ipc.open_stream(stream.getvalue()).read_all() == rows, "merely stopping would go unnoticed"
    with pytest.raises(pa.ArrowInvalid):
        pa.ipc.open_stream(capsysbinary.readouterr().out).read_all()


def test_notices_are_printed_on_stderr() -> None:
    node = Recording(given={"RunQuery": [{"summary": {"notices": ["a guess"]}}]})
    assert "notice: a guess" in play(["sql", "query", "select 1"], node).err


def test_options_become_the_request() -> None:
    node = Recording(given={"RunQuery": [{"summary": {"plan": "Scan\x1b"}}]})
    words = ["-p", "a=x=1", "-p", "$b:int[]=1,2", "--analyze", "--timeout", "1m", "--purpose", "treatment"]
    assert play(["sql", "query", "-f", "file", *words], node).out == "Scan\\x1b\n"
    numbers = pb.SqlValue(type="list", items=[pb.SqlValue(type="int", value=text) for text in "12"])
    parameters = {"a": pb.SqlValue(type="text", value="x=1"), "b": numbers}
    request = pb.RunQueryRequest(
        text="content\n", parameters=parameters, mode="analyze", encoding="json", timeout_seconds=60
    )
    assert node.given["asked"] == (request, (("x-dwd-purpose", "treatment"),))


@pytest.mark.parametrize(
    "words",
    [
        ["-p", "a"],
        ["-p", "a=1", "-p", "a=2"],
        ["-f", "file"],
        ["--explain", "--analyze"],
        ["--arrow"],
        ["--purpose", "é"],
    ],
)
def test_wrong_options_send_nothing(words: list[str]) -> None:
    ran = ask(*words, columns=80)
    assert (ran.code, ran.out) == (2, "")


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("select\n\t1 frm t\nlimit 1", ["  line 2:  1 frm t", "             ^"]),
        ("select '名前' frm t", ["  line 1: select '名前' frm t", "                        ^"]),
        ("a " * 90 + "frm" + " b" * 90, ["  line 1: ... a a a a a frm b b b b ...", "                        ^"]),
    ],
)
def test_error_points_at_its_position(text: str, shown: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    error = InvalidArgument("sql.syntax", "near\t\x1b", position=text.index("frm") + 1)
    assert annotate_query_error(error, text).message.splitlines() == ["near  \\x1b", *shown]


def test_prompt_goes_on_after_an_error_and_after_ctrl_c(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(sys, "stdin", io.StringIO("\n\\dt\nselect\n 1;\nbad;\nslow;\n\\q\nnever;\n"))
    asked: list[str] = []

    def run(text: str) -> None:
        asked.append(text)
        if text != "select\n 1;":
            raise KeyboardInterrupt if text == "slow;" else InvalidArgument("sql.syntax", "no")

    prompt.run_sql_prompt(run, Output())
    assert asked == ["select\n 1;", "bad;", "slow;"]
    assert (tmp_path / "dwctl" / "sql_history").stat().st_mode & 0o777 == 0o600


def test_prompt_works_when_python_lacks_readline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "readline", None)
    monkeypatch.setattr(sys, "stdin", io.StringIO("select 1;\n"))
    asked: list[str] = []
    importlib.reload(prompt).run_sql_prompt(asked.append, Output())
    assert asked == ["select 1;"]


@pytest.mark.parametrize(
    ("words", "method", "told"),
    [
        (["running"], "ListQueries", "no response from"),
        (["history", "--suspicious"], "ListQueries", "shape [code, techniques]"),
        (["cancel", "3f0c"], "CancelQuery", "cancelled query 3f0c9a1be47d5268 of ann"),
        (["usage"], "GetSqlUsage", "5 GiB\t0 B"),
    ],
)
def test_verbs_that_watch(words: list[str], method: str, told: str) -> None:
    ran = play(["sql", *words], node := SampleNode())
    assert node.called == [method]
    assert told in ran.out + ran.err


def test_yaml_keeps_every_digit_of_a_decimal() -> None:
    told = ask("--output", "yaml").out
    assert "- 12345678901234567890.10\n" in told
    assert "- 7.0\n" in told
