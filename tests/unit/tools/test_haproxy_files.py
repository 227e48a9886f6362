"""The how-to on load balancers shows the files that are shipped and tested."""

import pytest

from dwctl import manual
from tests.support.daemons.balancer import FILES

PAGE = manual.read_markdown(manual.resolve_topic("use-a-load-balancer"))


@pytest.mark.parametrize("name", ["haproxy/cluster.cfg", "nginx/cluster.conf"])
def test_the_page_shows_every_section_of_the_file(name: str) -> None:
    sections = (FILES.parent / name).read_text().strip().split("\n\n")
    assert len(sections) >= 3
    assert [section for section in sections if f"\n{section}\n" not in PAGE] == []
