"""Pages name what exists, and their lines fit."""

from pathlib import Path

import pytest

from tools import pages

ROOT = Path(__file__).resolve().parents[3]
SERVER = """
LIMIT: int = 3
NAME = "dwd.sent.bytes"

class Server:
    async def serve(self): ...
"""


@pytest.mark.slow
def test_pages_of_this_repository_are_sound() -> None:
    assert list(pages.found(ROOT)) == []


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    files = {
        "dwd/__init__.py": "",
        "dwd/gateway/server.py": SERVER,
        "docs/other.md": "",
        "docs/adr/0001.md": "`dwd.gone`\n",
    }
    for name, text in files.items():
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return tmp_path


def faults(tree: Path, text: str, page: str = "docs/page.md") -> list[str]:
    path = tree / page
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text + "\n")
    return list(pages.found(tree))


@pytest.mark.parametrize(
    "text",
    [
        "`dwd.gateway` and `dwd.gateway.server`, then dwd.gateway.server.",
        "`dwd.gateway.server.Server.serve`, `dwd.gateway.server.LIMIT`",
        "the metric `dwd.sent.bytes`, the files `dwd.toml` and data/n1/dwd.log",
        "`dwd/gateway/server.py`, `dwd/{gateway,gateway/server.py}`, `dwd/*/server.py`, `gateway/server.py`",
        "[there](other.md), [there](other.md#part), [elsewhere](https://example.org/none)",
        "x" * 120,
    ],
)
def test_nothing_is_found_when_all_that_is_named_exists(tree: Path, text: str) -> None:
    assert faults(tree, text) == []


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("`dwd.gone`", "dwd.gone"),
        ("`dwd.gateway.gone`", "dwd.gateway.gone"),
        ("`dwd.gateway.server.gone`", "dwd.gateway.server.gone"),
        ("`dwd.gateway.server.Server.gone`", "dwd.gateway.server.Server.gone"),
        ("`dwd/gateway/gone.py`", "dwd/gateway/gone.py"),
        ("`dwd/{gateway,gone}/server.py`", "dwd/gone/server.py"),
        ("`gone/server.py`", "gone/server.py"),
        ("`test_that_is_gone`", "test_that_is_gone"),
        ("[there](gone.md)", "gone.md"),
        ("x" * 121, "121 columns"),
    ],
)
def test_page_is_found_when_it_names_what_is_not_there(tree: Path, text: str, what: str) -> None:
    (breach,) = faults(tree, text)
    assert breach.startswith("docs/page.md:1: ")
    assert breach.endswith(what) or what in breach


@pytest.mark.parametrize(
    "text",
    [
        "Say `dwctl bucket\ncreate`, `dwctl job list|show`, `dwctl raft status GROUP` or `dwctl NOUN VERB`.",
        "```console\n$ dwctl node join-token | dwd join - --config 'a (b).toml' 2> log\ndwctl printed this\n```",
        "```sh\nID=$(dwctl job list --json)   # dwctl nothing\ndwctl raft status $GROUP \\\n  --watch\n```",
    ],
)
def test_command_lines_pass_when_they_parse(tree: Path, text: str) -> None:
    assert faults(tree, text) == []


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("Say `dwctl bucket\nmake`.", "no command make"),
        ("`dwctl job list|erase`", "no command erase"),
        ("`dwd run --fast`", "no option --fast"),
        ("```console\nn2$ sudo -u dwd dwd join\n```", "Missing argument"),
        ("```console\n$ true && dwctl raft status one\n```", "Invalid value"),
        ("Do this:\n\n    dwctl bucket show a b", "extra argument"),
        ("```\ndwctl bucket list \\\n  --all\n```", "no option --all"),
    ],
)
def test_command_line_is_named_when_it_does_not_parse(tree: Path, text: str, fault: str) -> None:
    (found,) = faults(tree, text, "docs/page.md")
    assert fault in found


def test_page_is_named_when_the_index_does_not_list_it(tree: Path) -> None:
    assert faults(tree, "[other](other.md)", "docs/README.md") == []
    assert faults(tree, "", "docs/new.md") == ["docs/README.md:1: it does not list docs/new.md"]


def test_readme_is_held_to_its_links(tree: Path) -> None:
    text = "[there](docs/other.md) ![gone](docs/gone.png)"
    assert faults(tree, text, "README.md") == ["README.md:1: no such page: docs/gone.png"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.py", 'hint = f"run `dwctl node drian {name}`"'),
        ("a.py", 'command = f"dwctl node drain {name} --fast"'),
        ("a.html", '<p>{{ ui.command("dwctl node drian " ~ name) }}</p>'),
        ("a.html", "<code>dwctl node drain {{ name }} --fast</code>"),
        ("a.yaml", "say: Run `dwctl node drian ${{ params.node }}`."),
    ],
)
def test_printed_command_must_exist(tree: Path, name: str, text: str) -> None:
    (tree / "dwd" / name).write_text(text)
    (breach,) = faults(tree, "")
    assert breach.startswith(f"dwd/{name}:1: ")
    (tree / "dwd" / name).write_text(text.replace("drian", "drain").replace("--fast", "--yes"))
    assert faults(tree, "") == []
