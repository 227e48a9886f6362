"""Runs the commands of the how-to on region failover, in their order."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from tests.support.daemons.federation import federation

HOW_TO = Path(__file__).parents[2] / "docs" / "how-to" / "failover.md"
pytestmark = [pytest.mark.integration, pytest.mark.campaign]


def test_every_command_succeeds(tmp_path: Path) -> None:
    section = HOW_TO.read_text().partition("## Fail over a zone")[0]
    with federation(tmp_path, "eu,us,ap", witness="ap") as world:
        for command, region in re.findall(r"^dwctl (.+) --context (\w+)", section, re.MULTILINE):
            if is_lost := "--unplanned" in command:
                world.dev("kill", "eu")
            world.dwctl(region, *shlex.split(command), json_out=False).good()
            if is_lost:
                world.up()
        history = world.dwctl("us", "failover", "history").good().json["failovers"]
        assert [failover["manner"] for failover in history] == ["back", "unplanned", "back", "planned"]
