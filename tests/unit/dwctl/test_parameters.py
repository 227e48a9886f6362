"""The client that a verb is given."""

from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from dwctl.cmdline.parameters import expand_command_options
from dwctl.session import Client


@pytest.mark.parametrize(("uses", "expected"), [(0, []), (2, ["open lab", "n1", "n1", "close"])])
def test_client_connects_once_and_only_if_it_is_used(
    monkeypatch: pytest.MonkeyPatch, uses: int, expected: list[str]
) -> None:
    events: list[str] = []

    @contextmanager
    def admin(context: str) -> Iterator[SimpleNamespace]:
        events.append(f"open {context}")
        yield SimpleNamespace(address="n1")
        events.append("close")

    def verb(client: Client) -> None:
        events.extend(client.address for _ in range(uses))

    monkeypatch.setattr("dwctl.session.admin", admin)
    expand_command_options(verb)(context="lab")
    assert events == expected
