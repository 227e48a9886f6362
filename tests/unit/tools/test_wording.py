"""Private words are refused in what users read, and released names are not."""

from pathlib import Path

import pytest

from tools import wording


def found(root: Path, name: str, text: str) -> list[str]:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)
    return list(wording.found(root))


@pytest.mark.parametrize(
    ("name", "text", "advice"),
    [
        ("dwd/a.py", '\nhint = f"mend the disk of {node}"', "repair"),
        ("dwctl/a.py", '\nhint = "say `--yes` to go on"', "pass"),
        ("dwctl/a.py", '\nhint = "say --yes"', "pass"),
        ("docs/a.md", "`a`\nThe S3 door.", "API"),
        ("dwd/a/b.html", "{{ x }}\n<h2>Audit trail</h2>", "audit log"),
        ("deploy/dwd.toml", "\n# Sent anew.", "again"),
    ],
)
def test_private_word_is_reported_with_its_line(tmp_path: Path, name: str, text: str, advice: str) -> None:
    (breach,) = found(tmp_path, name, text)
    assert breach.startswith(f"{name}:2: ")
    assert f"write {advice}" in breach


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("dwd/a.py", '"""The door."""\nlabel = "door"  # a door\ntext = "see the worker siem.courier"'),
        ("dwd/a.py", 'LABEL = "the audit trail"  # stored text'),
        ("docs/a.md", "Run dwctl region secede. The label `door` is [here](door.md).\n```\nthe door\n```\nAmend it."),
    ],
)
def test_names_code_and_stored_text_pass(tmp_path: Path, name: str, text: str) -> None:
    assert found(tmp_path, name, text) == []
