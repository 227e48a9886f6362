"""Runs verbs in this process against a sample node, on a terminal of any width, at a time that stands still."""

import io
import json
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest
import typer

from dwctl.client import AdminClient
from dwctl.cmdline import tree
from dwctl.files import write_atomically
from dwctl.main import command_tree
from dwd.base.help_pages import build_help_page
from dwd.base.ids import ClusterId
from dwd.net.pki.authority import create_authority
from dwd.runtime.clock import SystemClock
from tests.support.cli.samples import NOW_MS, SampleNode, Waited
from tests.support.fakes.minio_export import IAM, archive


class Stream(io.StringIO):
    def __init__(self, *, terminal: bool) -> None:
        super().__init__()
        self._terminal = terminal

    def isatty(self) -> bool:
        return self._terminal


@dataclass(frozen=True)
class Played:
    code: int
    out: str
    err: str


@cache
def root() -> Any:
    return tree.build_command_tree(command_tree())


def verbs() -> dict[str, Any]:
    return dict(tree.walk_runnable_commands(root()))


def has(verb: str, option: str) -> bool:
    return any(
        option in (*one.opts, *one.secondary_opts) for one in tree.resolve_command(root(), verb.split()).command.params
    )


def examples(verb: str) -> list[list[str]]:
    """Returns the words after `dwctl` of each example, without what the shell takes for itself."""
    found = []
    for example in build_help_page(verb, tree.resolve_command(root(), verb.split()).command).examples:
        line = example[example.index("dwctl ") :].removesuffix(')"' if example.startswith("eval") else "")
        words = list(takewhile(lambda word: word not in {"|", ">", ">>", "<", "&&"}, shlex.split(line)))
        found.append(list(tree.insert_implied_verb(words[1:])))
    return found


@contextmanager
def staged(folder: Path) -> Iterator[None]:
    """Makes `folder` the home and the working directory, with a context, a `file` and MinIO's exports in it."""
    operator = {"authority": "a.pem", "certificate": "o.pem", "key": "o.key"}
    (folder / "cluster.json").write_text(
        json.dumps({"nodes": [{"id": "1", "grpc": "127.0.0.1:1"}], "operator": operator})
    )
    authority = create_authority(ClusterId("ab" * 16), clock=SystemClock())
    papers = authority.issue_operator("ann", clock=SystemClock())
    for name, content in (("a.pem", authority.certificate), ("o.pem", papers.certificate), ("o.key", papers.key)):
        write_atomically(folder / name, content.decode(), mode=0o600)
    (folder / "file").write_text("content\n")
    (folder / "cluster.yaml").write_text("buckets: {photos: {}}\n")
    archive(folder / "iam.zip", IAM)
    archive(folder / "buckets.zip", {"quota": {"size": 1_000}}, folder="photos")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("dwctl.renewal.renew_when_due", lambda *_: None)
        patch.chdir(folder)
        for name, value in {"XDG_CONFIG_HOME": folder, "DWCTL_CLUSTER": folder, "NO_COLOR": 1, "TERM": "xterm"}.items():
            patch.setenv(name, str(value))
        patch.setattr("time.time", lambda: NOW_MS / 1000)
        patch.setattr("time.monotonic", lambda: 0.0)
        patch.setattr("time.sleep", _wait)
        yield


def play(words: Sequence[str], node: SampleNode, *, columns: int = 0, watched: bool = False) -> Played:
    """Runs one line inside `staged`. Raises Waited.

    Standard output is a terminal if it has `columns`, and standard error is one if it is `watched`.
    """
    out, err, code = Stream(terminal=bool(columns)), Stream(terminal=watched), 0
    found = tree.resolve_command(root(), words)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("dwctl.client.connect", lambda cluster: nullcontext(AdminClient(node, "sample", cluster)))
        patch.setattr(sys, "stdin", io.StringIO("typed\n"))
        patch.setattr(sys, "stdout", out)
        patch.setattr(sys, "stderr", err)
        patch.setenv("COLUMNS", str(columns or 80))
        if list(found.path) == ["top"]:  # it sleeps once, between its two looks
            patch.setattr("time.sleep", lambda _: None)
        try:
            with found.command.make_context("dwctl", list(found.rest)) as context:
                found.command.invoke(context)
        except typer.Exit as ended:
            code = ended.exit_code
    return Played(code, out.getvalue(), err.getvalue())


def _wait(_seconds: float) -> None:
    raise Waited
