"""What users chose stays text on a terminal and in a spreadsheet, and is exact for programs."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from rich.console import Group
from rich.text import Text

import dwctl
from dwctl.output import Output, print_bytes
from dwctl.runbooks import page
from dwd.features.runbooks.core.templates import render_plain_text
from dwd.pb.admin.v1 import runbooks_pb2
from tests.support.cli import samples
from tests.support.cli.lines import lines
from tests.support.cli.samples import SampleNode
from tests.support.cli.stage import Stream, has, play, staged

KEY = "=\x1b]0;x\x07\x9b\u202e"
SHOWN = r"=\x1b]0;x\x07\x9b\u202e"


@pytest.fixture(autouse=True)
def _stage(tmp_path: Path) -> Iterator[None]:
    with staged(tmp_path):
        yield


@pytest.mark.slow
def test_no_verb_passes_control_characters_to_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    for pattern, text in samples.TEXTS.items():
        if text in {samples.SENTENCE, "2026/03/cat.jpg", "ann", "/srv/dwd/disk0"}:
            monkeypatch.setitem(samples.TEXTS, pattern, text + KEY)
    escaped = 0
    for line in lines():
        for form in ([], ["--output", "csv"]) if has(line.verb, "--output") and "--json" not in line.words else ([],):
            if form and {"-q", "--quiet"} & set(line.words):
                continue
            ran = play([*line.words, *form], line.node(), columns=200, watched=True)
            assert not re.search("\x1b]|[\x07\x9b\u202e]", ran.out + ran.err), line.text
            escaped += SHOWN in ran.out
    assert escaped > 100


def test_only_the_sink_writes_to_the_terminal() -> None:
    source = Path(dwctl.__file__).parent
    writes = re.compile(r"std(out|err)\.(write|buffer)|Console\(|print_styled\(|echo\(|from_markup|from_ansi")
    writers = {str(path.relative_to(source)) for path in source.rglob("*.py") if writes.search(path.read_text())}
    assert writers == {"output.py", "rich_console.py", "cmdline/dispatch.py"}


@pytest.mark.parametrize(
    ("form", "columns", "expected"),
    [
        ("-q", 0, f"{KEY}\n\n"),
        ("-q", 80, f"{SHOWN}\\n\n"),
        ("--output=csv", 0, f'"\'{KEY}\n"'),
        ("--output=csv", 80, f'"\'{SHOWN}\n"'),
        ("--output=raw-csv", 0, f'"{KEY}\n"'),
    ],
)
def test_key_is_printed_as_its_reader_needs_it(
    form: str, columns: int, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(samples.TEXTS, "^keys?$", KEY + "\n")
    assert expected in play(["object", "list", "photos", form], SampleNode(), columns=columns).out


def test_csv_of_a_query_is_guarded_however_it_arrives() -> None:
    rows = b'=a,n\r\n"x\n=1",-5\r\n"=1,\n2",\r\n"",-1.5\r\n'
    replies = [{"head": {}}, *({"rows": {"data": bytes([one])}} for one in rows), {"summary": {}}]
    guarded, raw = (
        play(["sql", "query", "from t", "--output", form], SampleNode(given={"RunQuery": replies})).out
        for form in ("csv", "raw-csv")
    )
    assert (guarded, raw) == ('\'=a,n\r\n"x\n=1",-5\r\n"\'=1,\n2",\r\n"",-1.5\r\n', rows.decode())


def test_bytes_are_escaped_on_a_terminal_only(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    chunks = [b"\x1b\xc3", b"\xa9\r", b"\n\xff\r"]
    print_bytes(chunks)
    assert capsysbinary.readouterr().out == b"".join(chunks)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "stdout", out := Stream(terminal=True))
        print_bytes(chunks)
    assert out.getvalue() == "\\x1bé\r\n\\xff\\r"


def test_rich_reads_no_markup_and_no_emoji_codes(capsys: pytest.CaptureFixture[str]) -> None:
    Output().console().print(Group("[/b] :smile: \x1b", Text.assemble(("a\x9b", "bold"), "b")))
    assert capsys.readouterr().out == "[/b] :smile: \\x1b\na\\x9bb\n"


@pytest.mark.parametrize("typed", ["logs/*/__tmp__/*<old>", "**a** `b`  &amp; \\_ [c](d) :smile:"])
def test_approval_shows_a_parameter_as_typed(typed: str, monkeypatch: pytest.MonkeyPatch) -> None:
    template = "Delete **${{ params.p }}**, not a/**/b/**/c or `x **y**`?"
    text = render_plain_text(template, {"params": {"p": typed}, "steps": {}})
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.setattr(sys, "stdout", out := Stream(terminal=True))
    page.show_step(runbooks_pb2.RunbookStep(action="approve", text=text))
    assert f"Delete {typed}, not a/**/b/**/c or `x **y**`?" in out.getvalue()


@pytest.mark.parametrize(
    ("template", "shown"),
    [
        ("**P**/**P**", "logs/logs"),
        ("photos/**P** and prefix=**P**", "photos/logs and prefix=logs"),
        ("**P/**?", "logs/?"),
        ("删除**P**吗", "删除logs吗"),
        ("P/**, P/** and **/a in **P**", "logs/**, logs/** and **/a in logs"),
        ("**a **b **P**", "**a **b logs"),
    ],
)
def test_marks_for_bold_do_not_become_part_of_a_value(template: str, shown: str) -> None:
    assert render_plain_text(template.replace("P", "${{ params.p }}"), {"params": {"p": "logs"}, "steps": {}}) == shown


def test_description_of_a_parameter_may_be_a_block_of_yaml() -> None:
    given = {"RunbookInfo.parameters": [{"name": "p", "description": "Two\nlines.\n"}]}
    ran = play(["runbook", "show", "disk-full"], SampleNode(given=given))
    assert "\tTwo lines.\n" in ran.out
