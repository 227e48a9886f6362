"""The escapers for people, shells and spreadsheets."""

import csv
import io
import json
import os
import subprocess
from itertools import product
from unittest.mock import patch

import pytest

from dwd.base.errors import NotFound
from dwd.base.escaping import escape_invisible, escape_json_text, escape_lines, quote_for_shell
from dwd.base.exits import report
from dwd.base.formats import spreadsheets
from dwd.base.formats.spreadsheets import escape_csv_formulas

HIDDEN = "\x00\t\n\r\x1b\x7f\x9b\xad\u061c\u200b\u200d\u2028\u202e\u2066\u3164\ufe0f\udcff\U000e0041"
KEYCAP = "1\ufe0f\u20e3"


def test_character_that_shows_nothing_is_escaped() -> None:
    for one in HIDDEN:
        assert escape_invisible(f"a{one}b") == ascii(f"a{one}b")[1:-1]
    assert escape_invisible("é\u200d\u200d") == "é\u200d\\u200d"
    assert escape_lines("a\tb\r\nc\rd\n") == "a\tb\r\nc\\rd\n"
    assert report(NotFound("x", "a\x1b", hint="b\x9b")) == "error: a\\x1b (x)\n  next: b\\x9b\n"


@pytest.mark.parametrize("text", ["東京\u3000都", "می\u200cروم", "❤\ufe0f\u200d🔥", "क्\u200dष", "C:\\new", KEYCAP])
def test_ordinary_text_stays(text: str) -> None:
    assert escape_invisible(text) == text


def test_escaped_json_keeps_its_value() -> None:
    shown = escape_json_text(json.dumps(HIDDEN, ensure_ascii=False))
    assert (json.loads(shown), shown.isascii()) == (HIDDEN, True)


def test_shell_reads_each_word_back() -> None:
    words = ["", "my files/*", "it's $HOME", "a\n'\\n1", "é\x1b1", "a" + HIDDEN[1:]]
    line = " ".join(map(quote_for_shell, words))
    read = subprocess.run(["bash", "-c", f"printf '%s\\0' {line}"], capture_output=True, check=True).stdout
    assert (os.fsdecode(read).split("\0")[:-1], line.isprintable()) == (words, True)


def test_formulas_are_guarded_and_nothing_else_changes() -> None:
    formulas = ["=1+1", "=5", "+A1", "-1+1", "@a", " =1", "\t=1", "\r\n=1", "\uff1d1", '="a"', "-5,1", "\n-5\n*A1"]
    others = ["-5", "-1.5e-7", "-inf", "-3%", "-", "", "a=1", "2026-01-01", "a,=1", "a\n=1", '"=1', "a;=1"]
    for row in product(formulas + others, repeat=2):
        csv.writer(line := io.StringIO()).writerow(row)
        read = csv.reader(io.StringIO(escape_csv_formulas(line.getvalue()), newline=""))
        assert list(read) == [["'" * (cell in formulas) + cell for cell in row]]
    assert escape_csv_formulas('a;=1,,""\r\n') == '"a;=1",,""\r\n'


def test_one_formula_does_not_cost_a_call_for_every_other_cell() -> None:
    rows = 'a - b,-5,,"c, ""d""",2026-01-01\r\n' * 1_000
    with patch.object(spreadsheets, "_escape_field", wraps=spreadsheets._escape_field) as guard:
        assert escape_csv_formulas(f"{rows}=1\r\n{rows}") == f"{rows}'=1\r\n{rows}"
    assert guard.call_count < 100
