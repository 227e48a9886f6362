"""The SQL of each release gets the answers that it got then."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.manual_queries import ask, start_cluster
from tests.compat.programs import QUERIES, read_kept
from tests.compat.releases import RELEASES

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.mark.parametrize("release", RELEASES[1:])
def test_sql_examples_of_a_release_get_its_answers(release: str, tmp_path: Path) -> None:
    records = read_kept(release, QUERIES)
    assert len(records) > 40
    with start_cluster(tmp_path / "cluster") as cluster:
        if release in {"1.0.0", "1.1.0"}:
            cluster.dwctl("settings", "set", "sql.postgres_dialect", "duckdb").good()
        answers = [(record, ask(cluster, record["client"], record["example"])) for record in records]
    assert [(record, answer) for record, answer in answers if answer != record["answer"]] == []
