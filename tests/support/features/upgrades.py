"""Runs upgrades in virtual time, and checks how they end."""

import functools
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import DwError
from dwd.features.upgrade import node_upgrader, restart, rollout
from dwd.features.upgrade.core.values import Phase
from dwd.meta.core.control.job_rows import JobRow, JobState
from tests.support.fakes.upgrade_site import Site
from tests.support.fakes.virtual_time import run_mortally


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Virtual minutes cost real time too."""
    for module in (rollout, node_upgrader, restart):
        monkeypatch.setattr(module, "PATIENCE_SECONDS", 30.0)


def virtually(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    @functools.wraps(test)
    def run(**arguments: object) -> None:
        run_mortally(test(**arguments))

    return run


def is_at(site: Site, release: str, phase: Phase) -> None:
    assert (site.releases(), site.upgrade.phase, site.breaches, site.noticed()) == ({release}, phase, [], set())


def failed(row: JobRow, code: str, text: str) -> None:
    assert (row.state, row.error_code) == (JobState.FAILED, code), row.error
    assert text in row.error


async def refused(code: str, call: Coroutine[Any, Any, object]) -> DwError:
    with pytest.raises(DwError) as raised:
        await call
    assert raised.value.code == code
    return raised.value


async def resumed(site: Site) -> JobRow:
    return await site.cluster.over((await site.desk.resume(by="bob")).job)


async def finalized(site: Site, phase: Phase = Phase.FINALIZED) -> None:
    await site.run(soak="0")
    await site.store.change(1, lambda old: replace(old, phase=phase), fence=None)
