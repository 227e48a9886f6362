"""pgcli: the program, its commands and its completion."""

import os
import subprocess
import sys
from pathlib import Path

from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from prompt_toolkit.document import Document


def test_program_starts_in_its_local_time_zone(uri: str, tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "pgcli", uri],
        input="select '2026-01-02 03:00Z'::timestamptz as moment\n",
        env={**os.environ, "TZ": "Asia/Tokyo", "XDG_CONFIG_HOME": str(tmp_path), "PAGER": "cat"},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert "2026-01-02 12:00:00+09" in done.stdout, done.stderr


def test_completes_tables_and_columns(uri: str) -> None:
    executor, completer = PGExecute(dsn=uri), PGCompleter()
    for refresh in CompletionRefresher.refreshers.values():
        refresh(completer, executor)
    for text, at, word in (("select * from obj", 17, "objects"), ("select pri from sales", 10, "price")):
        assert word in [one.text for one in completer.get_completions(Document(text, at), None)]


def test_commands_list_and_describe(uri: str) -> None:
    executor = PGExecute(dsn=uri)
    expected = {r"\dt": "objects", r"\dv": "sales", r"\d objects": "size", r"\d+ sales": "price", r"\l": "dwd"}
    for command, word in {**expected, r"\dn": "public", r"\du": "admin"}.items():
        assert word in [cell for result in executor.run(command, PGSpecial()) for row in result[1] for cell in row]
