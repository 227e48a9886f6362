"""Every help, every table and every JSON document of dwctl, beside what is kept of them.

    pytest tests/datadriven/test_dwctl.py --rewrite

writes them anew: read the difference before you commit it. A new verb is run as its examples say. If the samples cannot
answer those, give it a line in tests/support/cli/lines.py.
"""

import ast
import json
import re
import sys
from collections.abc import Iterator
from difflib import unified_diff
from pathlib import Path
from typing import Any

import pytest

import dwctl
from dwctl import tables
from dwctl.cmdline import tree
from dwd.base.help_pages import build_help_page
from dwd.base.help_text import help_text
from tests.support.cli import schemas
from tests.support.cli.lines import Line, lines
from tests.support.cli.samples import Waited
from tests.support.cli.stage import has, play, root, staged

GOLDEN = Path(__file__).parent / "testdata" / "dwctl"
SOURCE = Path(dwctl.__file__).parent
UNSHOWN = {
    "commands/context.py:list_",
    "commands/features/backup/offline.py:list_backups",
    "dev/commands.py:status",
    "dev/link_commands.py:_show",
}
"""The functions whose tables no sample shows: their verbs work on this machine's files and processes."""


@pytest.fixture(autouse=True)
def _stage(tmp_path: Path) -> Iterator[None]:
    with staged(tmp_path):
        yield


def keep(file: Path, text: str, *, rewrite: bool) -> None:
    if rewrite:
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
    difference = list(unified_diff(file.read_text().splitlines(), text.splitlines(), lineterm="", n=2))
    if difference:
        pytest.fail("\n".join([f"{file.name} differs; if that is meant, say --rewrite", *difference[:60]]))


def too_wide(text: str, columns: int) -> list[str]:
    """A line that is one word, like a hash, is left whole so that it can be copied."""
    return [line for line in text.splitlines() if len(line) > columns and len(line.removesuffix("\\").split()) > 1]


def played(line: Line, columns: int) -> str:
    try:
        ran = play(line.words, line.node(), columns=columns)
    except Waited:
        pytest.fail(f"`dwctl {line.text}` never ends on samples: see tests/support/cli/lines.py")
    assert ran.out or not ran.code, f"`dwctl {line.text}` fails on samples: see tests/support/cli/lines.py\n{ran.err}"
    return plain(ran.out)


def test_every_help_is_as_it_is_kept(rewrite: bool) -> None:
    """A paragraph that is kept already, like the common options, stands there only by its first line."""
    pages = [
        build_help_page(name, command) for name, command in (("dwctl", root()), *tree.walk_commands(root(), "dwctl"))
    ]
    seen: set[str] = set()
    for columns in (80, 200):
        kept = []
        for page in pages:
            text = help_text(page, columns)
            assert not too_wide(text, columns)
            parts = text.split("\n\n")
            kept += [f"{part.splitlines()[0]} ..." if part in seen and "\n" in part else part for part in parts]
            kept.append("")
            seen.update(parts)
        keep(GOLDEN / f"help-{columns}.txt", "\n".join(kept), rewrite=rewrite)
    assert not [line for page in pages for line in too_wide(help_text(page, 40), 40)]


def test_every_table_is_as_it_is_kept(rewrite: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Of the wide terminal only that is kept which differs from 80 columns."""
    makers = watch_tables(monkeypatch)
    kept: dict[int, list[str]] = {80: [], 200: []}
    for line in lines():
        if line.piped:
            kept[80].append(f"$ dwctl {line.text} | cat\n{played(line, 0)}")
            continue
        shown = {columns: played(line, columns) for columns in (40, 80, 200)}
        assert not [wide for columns, text in shown.items() for wide in too_wide(text, columns)], line.text
        kept[80].append(f"$ dwctl {line.text}\n{shown[80]}")
        kept[200] += [f"$ dwctl {line.text}\n{shown[200]}"] * (shown[200] != shown[80])
    for columns, texts in kept.items():
        keep(GOLDEN / f"output-{columns}.txt", "\n".join(texts), rewrite=rewrite)
    unshown = sorted((set(table_makers()) - makers) ^ UNSHOWN)
    assert not unshown, f"give the verbs that show these tables a line in tests/support/cli/lines.py: {unshown}"


def test_every_document_is_as_its_published_schema_says(rewrite: bool) -> None:
    describer = schemas.Describer()
    for line in lines():
        verb, words = line.verb, line.words
        if not has(verb, "--json"):
            continue
        for more, sparse in (((), False), ((), True), (("--dry-run",), False), (("--no-wait",), False)):
            if more and not has(verb, more[0]):
                continue
            node = line.node(sparse=sparse)
            try:
                ran = play([*words, *more, "--json"], node)
            except Waited:
                continue
            except Exception:
                if not sparse:
                    raise
                continue  # no daemon leaves out everything at once
            documents = [json.loads(one) for one in ran.out.splitlines()]
            assert all(one["schema_version"] == 1 for one in documents), words
            describer.add(verb, (one for one in documents if set(one) != {"schema_version", "dry_run"}), node.served)
    keep(schemas.FILE, describer.text(), rewrite=rewrite)


def plain(text: str) -> str:
    """NO_COLOR leaves bold type, and rich fills lines with spaces."""
    return re.sub(r" +$", "", re.sub(r"\x1b\[[012]m", "", text), flags=re.MULTILINE)


def watch_tables(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Returns a set that gathers the functions which have made a table with rows."""
    makers: set[str] = set()
    real = tables.Table

    def made(**parts: Any) -> tables.Table:
        code = sys._getframe(2).f_code
        if parts["rows"]:
            makers.add(f"{Path(code.co_filename).relative_to(SOURCE)}:{code.co_name}")
        return real(**parts)

    monkeypatch.setattr(tables, "Table", made)
    return makers


def table_makers() -> Iterator[str]:
    for file in SOURCE.rglob("*.py"):
        if not re.search(r"(?<![.\w])table\(", text := file.read_text()):
            continue
        for function in ast.walk(ast.parse(text)):
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                body = "\n".join(text.splitlines()[function.lineno : function.end_lineno])
                if re.search(r"(?<![.\w])table\(", body):
                    yield f"{file.relative_to(SOURCE)}:{function.name}"
