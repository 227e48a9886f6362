"""`dwctl help` shows the manual, and `dwd` and `dwctl` lay out their help alike."""

import re
import subprocess
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

import dwd.node.features  # noqa: F401 - it registers the alert rules of the features
from dwctl import main, manual
from dwd.base.manual import help_command
from dwd.features.alerting.rules.table import all_rules
from dwd.node import cli
from tests.support.cli.scripted_node import Ran

ROOT = Path(__file__).parents[3]
Dwctl = Callable[..., Ran]


def test_each_command_is_listed_under_one_heading(dwctl: Dwctl) -> None:
    assert sorted(name for names in main.HEADINGS.values() for name in names) == sorted([*main.GROUPS, *main.VERBS])
    assert re.findall(r"^(\w[\w ]*):$", dwctl("--help").out, re.MULTILINE) == [*main.HEADINGS, "Options"]


@pytest.mark.parametrize(
    "topic",
    ["replace-a-disk", "replace a disk", "docs/nodes.md#replace-a-disk", "docs/how-to/disks.md#replace-a-disk"],
)
def test_task_is_shown_alone_by_its_name_or_by_a_current_or_former_path(dwctl: Dwctl, topic: str) -> None:
    text = dwctl("help", *topic.split()).out
    assert text.startswith("### Replace a disk\n")
    assert text.count("\n### ") == text.count("\n## ") == 0


def test_every_listed_topic_can_be_shown(dwctl: Dwctl) -> None:
    for page, title, tasks in manual.list_manual_contents():
        assert manual.render_manual_page(manual.resolve_topic(page)).startswith(f"# {title}")
        assert {*main.GROUPS, *main.VERBS}.isdisjoint(tasks)
    assert dwctl("help", "schemas/README", "--help").out.startswith("# ")


def test_unknown_topic_gets_a_suggestion(dwctl: Dwctl) -> None:
    assert "dwctl help replace-a-disk" in dwctl("help", "replace-disk").err


def test_every_link_of_an_alert_and_every_former_path_leads_to_its_text() -> None:
    for former, link in map(str.split, (manual.FOLDER / "redirects.txt").read_text().splitlines()[1:]):
        assert manual.resolve_topic(f"docs/{former}") == link
        assert manual.read_markdown(link)
    for link in {rule.runbook.removeprefix("docs/") for rule in all_rules()}:
        topic = help_command(f"docs/{link}").split()[-1]
        assert topic not in {*main.GROUPS, *main.VERBS}
        assert manual.resolve_topic(topic) == link


def test_every_topic_that_a_message_names_exists() -> None:
    sources = (path.read_text() for folder in ("dwd", "dwctl") for path in (ROOT / folder).rglob("*.py"))
    topics = {topic for text in sources for topic in re.findall(r"`dwctl help ([a-z][^` ]*)`", text)}
    assert len([manual.resolve_topic(topic) for topic in topics - {"topics"}]) > 3


@pytest.mark.slow
def test_wheel_holds_the_manual(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path], cwd=ROOT, check=True)
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        wheel.extractall(tmp_path / "installed")
    command = [sys.executable, "-m", "dwctl.main", "help", "add-a-disk"]
    assert subprocess.check_output(command, cwd=tmp_path / "installed").startswith(b"### Add a disk")


@pytest.mark.parametrize(
    ("words", "code"), [([], 2), (["--help"], 0), (["init", "-h"], 0), (["slot", "list", "-h"], 0)]
)
def test_help_of_the_daemon_has_the_same_layout(
    words: list[str], code: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["dwd", *words])
    with pytest.raises(SystemExit) as ended:
        cli.main()
    text = capsys.readouterr().out
    assert (ended.value.code, text.startswith("Usage: dwd "), "\nOptions:\n" in text) == (code, True, True)
    assert "<bool>" not in text
