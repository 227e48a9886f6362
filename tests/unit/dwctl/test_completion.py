"""What the tab key offers."""

import os
import socket
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from dwctl.client import AdminClient
from dwctl.cmdline import values
from dwctl.cmdline.completer import completions
from dwctl.commands.completion import SCRIPTS, Shell
from dwctl.context import read_cluster
from dwctl.main import command_tree
from tests.support.cli.samples import SampleNode
from tests.support.cli.scripted_node import Ran
from tests.support.cli.stage import staged, verbs

Dwctl = Callable[..., Ran]


def offered(line: str) -> list[str]:
    return [row.partition("\t")[0] for row in completions(command_tree, line.split(" "))]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("buc", ["bucket"]),
        ("bucket se", ["set", "set-profile"]),
        ("raft member pro", ["promote"]),
        ("node drain n2 --no", ["--no-wait"]),
        ("bucket list --output ", ["json", "yaml", "csv", "raw-csv"]),
        ("bucket nonsense ", []),
        ("node drain ", ["node"]),
        ("node drain --timeout 1m --yes ", ["node"]),
        ("node drain n2 ", []),
        ("node replace n2 ", ["node"]),
        ("bucket delete ", ["bucket"]),
        ("bucket create ", []),
        ("object get ", ["bucket"]),
        ("object get photos ", []),
        ("job cancel ", ["job"]),
        ("device retire ", ["device"]),
        ("settings set ", ["setting"]),
        ("settings explain ", ["setting"]),
        ("shard split ", ["shard"]),
        ("scrub start --node ", ["node"]),
        ("bucket list --context ", ["context"]),
        ("node show --context lab ", ["node@lab"]),
        ("node show --context=lab ", ["node@lab"]),
        ("node show --context = lab ", ["node@lab"]),
    ],
)
def test_what_may_follow_is_offered(monkeypatch: pytest.MonkeyPatch, line: str, words: list[str]) -> None:
    def look_up(kinds: Sequence[str], context: str | None) -> dict[str, str]:
        return {"$(reboot)": "", **{f"{kind}@{context}" if context else kind: "" for kind in kinds}}

    monkeypatch.setattr(values, "look_up", look_up)
    assert offered(line) == words


def test_every_kind_of_value_can_be_asked_for_and_every_exception_exists() -> None:
    for ask in values.ASKING.values():
        assert list(ask(AdminClient(SampleNode(), "sample")))
    for verb, name in values._BY_VERB:
        assert name in {one.opts[0] for one in verbs()[verb].params}, verb


def test_the_last_values_are_offered_when_the_cluster_is_silent(tmp_path: Path) -> None:
    """The child waits for seconds. It still runs when the shell has its answer, so the shell did not wait for it."""
    with staged(tmp_path), socket.create_server(("127.0.0.1", 0)) as silent:
        file = tmp_path / "cluster.json"
        file.write_text(file.read_text().replace("127.0.0.1:1", f"127.0.0.1:{silent.getsockname()[1]}"))
        values._ensure_cache_path(read_cluster(file), ["node"]).write_text('[["n1", "up"]]')
        ended, alive = os.pipe()
        done = subprocess.run(
            [sys.executable, "-m", "dwctl.main", "node", "drain", ""],
            env=os.environ | {"_DWCTL_COMPLETE": "1"},
            capture_output=True,
            check=True,
            pass_fds=[alive],
        )
        os.close(alive)
        os.set_blocking(ended, False)
        with pytest.raises(BlockingIOError):
            os.read(ended, 1)
        os.close(ended)
    assert (done.stdout, done.stderr) == (b"n1\tup\n", b"")


def test_bash_completes_with_the_script_that_is_printed(dwctl: Dwctl) -> None:
    program = Path(sys.executable).with_name("dwctl")
    asking = f'COMP_WORDS=(dwctl bucket se); COMP_CWORD=2; _dwctl {program}; echo "${{COMPREPLY[*]}}"'
    script = dwctl("completion", "bash").out
    assert script == SCRIPTS[Shell.BASH] + "\n"
    assert subprocess.check_output(["bash", "-c", script + asking], text=True) == "set set-profile\n"
