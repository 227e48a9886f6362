"""DWCTL_CLUSTER wins over the current context, and dwctl says so."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cli.scripted_node import Ran


@pytest.mark.parametrize(("selected", "warns"), [("lab", False), ("other", True), ("missing", True)])
def test_warning_appears_when_the_variable_selects_another_cluster(
    dwctl: Callable[..., Ran], cluster: Path, monkeypatch: pytest.MonkeyPatch, selected: str, warns: bool
) -> None:
    shutil.copytree(cluster.parent, cluster.parent.with_name("other"))
    monkeypatch.setenv("DWCTL_CLUSTER", str(cluster.parent.with_name(selected)))
    for command in ("use", str(cluster)), ("use", str(cluster), "--json"), ("list",):
        ran = dwctl("context", *command)
        assert (ran.code, "unset DWCTL_CLUSTER" in ran.err) == (0, warns)
