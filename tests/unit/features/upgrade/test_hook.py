"""The hook is a real program."""

import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest

from dwctl import manual
from dwd.base.errors import DwError
from dwd.base.releases import Release
from dwd.features.upgrade.hook import HookSwitcher
from tests.support.fakes.manual_clock import ManualClock

NEW = Release(2, 0, 0)
CLOCK = ManualClock()


async def call(folder: Path, script: str, *, seconds: float = 60.0) -> None:
    program = folder / "hook"
    program.write_text(f"#!/bin/sh\ncd {folder}\n{script}\n")
    program.chmod(0o700)
    node: Any = MagicMock()
    node.name, node.addresses.grpc = "n2", "[fd00::2]:7400"
    await HookSwitcher(program, CLOCK, seconds=seconds).switch(node, NEW)


async def test_hook_is_told_node_release_and_host_and_nothing_of_the_daemons_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", "/run/notify")
    await call(tmp_path, 'echo "$@" "$NOTIFY_SOCKET." > told')
    assert (tmp_path / "told").read_text() == "n2 2.0.0 fd00::2 .\n"


@pytest.mark.parametrize(("code", "retryable"), [(75, True), (1, False)])
async def test_exit_code_decides_whether_it_is_called_again_and_its_output_is_in_no_error(
    tmp_path: Path, code: int, retryable: bool
) -> None:
    with pytest.raises(DwError) as raised:
        await call(tmp_path, f"echo hunter2; exit {code}")
    assert raised.value.retryable is retryable
    assert "hunter2" not in raised.value.message + raised.value.hint


async def test_hook_is_told_when_the_request_expires(tmp_path: Path) -> None:
    await call(tmp_path, 'echo "$SWITCH_EXPIRES" > told')
    assert int((tmp_path / "told").read_text()) == CLOCK.unix_ms() // 1000 + 10


@pytest.mark.parametrize(("expires", "code"), [({}, 0), ({"SWITCH_EXPIRES": "1"}, 75)])
def test_example_hook_switches_unless_the_request_has_expired(
    tmp_path: Path, expires: dict[str, str], code: int
) -> None:
    """A runner of release 1.1 does not set the variable."""
    page = manual.read_markdown(manual.resolve_topic("manual-upgrades"))
    example = page[page.index("# dwd-switch NODE") :].partition("```")[0]
    for name, script in {"ssh": 'exec sh -c "$4"', "sudo": "echo switched", "hook": example}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o700)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", **expires}
    done = subprocess.run([tmp_path / "hook", "n2", "2.0.0", "h"], env=environment, capture_output=True, check=False)
    assert (done.returncode, b"switched" in done.stdout) == (code, not code)


async def test_hook_is_not_started_when_the_runner_stalls_after_confirming_its_lease() -> None:
    node: Any = MagicMock()
    node.name, node.addresses.grpc, clock = "n2", "h:1", ManualClock()

    async def stall() -> None:
        clock.advance(10)

    with pytest.raises(DwError, match="expired") as raised:
        await HookSwitcher(Path("/bin/true"), clock).switch(node, NEW, stall)
    assert raised.value.retryable


async def test_hook_that_hangs_is_ended(tmp_path: Path) -> None:
    with pytest.raises(DwError, match="timed out after"):
        await call(tmp_path, "sleep 600", seconds=0.05)


async def test_hook_that_is_not_there_fails_the_node(tmp_path: Path) -> None:
    node: Any = MagicMock()
    node.name, node.addresses.grpc = "n2", "h:1"
    with pytest.raises(DwError, match="cannot be run") as raised:
        await HookSwitcher(tmp_path / "none", CLOCK).switch(node, NEW)
    assert not raised.value.retryable


@pytest.mark.parametrize(("name", "address"), [("n2; reboot", "h:1"), ("n2", "-oProxyCommand=reboot:1"), ("-n", "h:1")])
async def test_hook_is_not_called_with_words_that_ssh_or_a_shell_would_obey(name: str, address: str) -> None:
    node: Any = MagicMock()
    node.name, node.addresses.grpc = name, address
    with pytest.raises(DwError, match="not safe"):
        await HookSwitcher(Path("/bin/true"), CLOCK).switch(node, NEW)
