"""The how-to on load balancers shows the files that are shipped and tested."""

from __future__ import annotations

import pytest

from tests.integration.balancer import FILES

PAGE = FILES.parents[1] / "docs" / "how-to" / "put-behind-a-load-balancer.md"


@pytest.mark.parametrize("name", ["cluster", "regions"])
def test_the_page_shows_every_section_of_the_file(name: str) -> None:
    sections = (FILES / f"{name}.cfg").read_text().strip().split("\n\n")
    assert len(sections) >= 3
    assert [section for section in sections if f"\n{section}\n" not in PAGE.read_text()] == []
