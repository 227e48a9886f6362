"""The branch of an update, in a repository whose `make lock` is a line of sed."""

from pathlib import Path

import pytest

from dwd.runtime.clock import SystemClock
from tests.support.fakes.advisory_sources import HIGH, PUBLIC_KEY, osv, write_database
from tools.update_dependencies import IGNORED, TEXT, run, update

pytestmark = pytest.mark.campaign


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    (tmp_path / "gitconfig").write_text("[user]\nname = Ann\nemail = ann@example.org\n")
    root = tmp_path / "root"
    (root / IGNORED).parent.mkdir(parents=True)
    (root / IGNORED).touch()
    (root / "requirements.lock").write_text("kit==1\nnet==1\nold==1\n")
    (root / "Makefile").write_text(
        'lock:\n\ttest "$(ONLY)" != net\n\tsed -i "s/$(ONLY)==1/$(ONLY)==2/;s/old==2/old==1/" *.lock\n'
    )
    for words in (("init",), ("add", "."), ("commit", "--message", "Begin")):
        run("git", *words, cwd=root)
    return root


def options(root: Path) -> list[str]:
    records = (
        osv("X-1", "kit", {"introduced": "0"}, {"fixed": "2"}, vector=HIGH),
        osv("X-2", "kit", {"introduced": "2"}),
        osv("X-3", "net"),
    )
    database = write_database(root.with_name("db"), *records, as_of_unix_ms=SystemClock().unix_ms())
    return ["--db", str(database), "--public-key", PUBLIC_KEY]


def test_branch_has_the_new_lock_and_its_text_says_what_goes_comes_and_stays(root: Path) -> None:
    assert update(root, "update", ["kit"], options(root))
    assert run("git", "show", "update:requirements.lock", cwd=root).startswith("kit==2\nnet==1")
    assert (root / "requirements.lock").read_text().startswith("kit==1")
    text = (root / TEXT).read_text()
    assert text.startswith("Update kit\n")
    for part in ("| kit | 1 | 2 |", "mends:\n\n* X-1 (high) in kit 1", "brings:\n\n* X-2", "stay:\n\n* X-3"):
        assert part in text


def test_nothing_is_left_when_locking_fails_or_changes_nothing(root: Path) -> None:
    with pytest.raises(SystemExit, match="make lock"):
        update(root, "update", ["net"], options(root))
    assert not update(root, "update", ["old"], options(root))
    assert not run("git", "branch", "--list", "update", cwd=root)
    assert len(run("git", "worktree", "list", cwd=root).splitlines()) == 1
