"""Runs testdata/raft/*.txt; the commands are described in `tests.support.raft.scenario`."""

from pathlib import Path

import pytest

from tests.support.raft.scenario import Scenario, parse, write

FILES = sorted((Path(__file__).parent / "testdata" / "raft").glob("*.txt"))
assert FILES


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_scenario_plays_as_written_when_run(path: Path, rewrite: bool) -> None:
    text = path.read_text()
    blocks, scenario = parse(text), Scenario()
    for block in blocks:
        block.output = scenario.run(block.command)
    played = write(blocks)
    if rewrite:
        path.write_text(played)
    else:
        assert played.splitlines() == text.splitlines()
