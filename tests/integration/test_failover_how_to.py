"""Runs the commands of the README and the how-to on region failover, in their order."""

import re
import shlex
from pathlib import Path

import pytest

from dwctl import manual
from tests.support.daemons.federation import federation

HOW_TO = manual.read_markdown(manual.resolve_topic("regions.md#outages-and-failover"))
README = Path(__file__).parents[2] / "README.md"
pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.mark.parametrize("nodes", [1, 3])
def test_every_command_succeeds(tmp_path: Path, nodes: int) -> None:
    section = HOW_TO.partition("### Fail over a zone")[0]
    with federation(tmp_path, "eu,us,ap", witness="ap", nodes=nodes) as world:
        for command, region in re.findall(r"^dwctl (.+) --context (\w+)", section, re.MULTILINE):
            if is_lost := "--unplanned" in command:
                world.dev("kill", "eu")
            world.dwctl(region, *shlex.split(command), json_out=False).good()
            if is_lost:
                world.up()
        history = world.dwctl("us", "failover", "history").good().json["failovers"]
        assert [failover["manner"] for failover in history] == ["back", "unplanned", "back", "planned"]


def mask_figures(text: str) -> str:
    """Hides the job ID and the recovery time, which differ between runs."""
    return re.sub(r"\bj\d+|(?<=RTO )[^,]+", "N", text)


def test_readme_shows_what_a_failover_prints(tmp_path: Path) -> None:
    steps = re.findall(r"^\$ dwctl (.+) --context (\w+)\n([^$`]+)", README.read_text(), re.MULTILINE)
    assert steps
    with federation(tmp_path) as world:
        world.dwctl("eu", "wait", "region/us=healthy", "lag<5s").good()
        for command, region, shown in steps:
            ran = world.dwctl(region, *shlex.split(command), json_out=False).good()
            assert set(mask_figures(shown).splitlines()) - {"…"} <= set(mask_figures(ran.out + ran.err).splitlines())
