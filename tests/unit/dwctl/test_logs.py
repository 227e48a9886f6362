"""`dwctl logs` fails if a node has dropped lines that the operator asks for."""

import pytest

from dwctl.credentials import now_unix_ms
from dwd.pb.admin.v1.diagnosis_pb2 import FeedPage


def prepare_page(node, *, lines: int = 1, **fields: bool) -> None:
    """The node has all lines of the last ten minutes."""
    start_ms = now_unix_ms() - 600_000
    page = FeedPage(node="n2", ends_round=True, complete_since_unix_ms=start_ms, **fields)
    for _ in range(lines):
        page.lines.add(unix_ms=start_ms, event="kept")
    node.answers["FollowFeed"] = [page]


@pytest.mark.parametrize(
    ("options", "has_dropped_lines", "code"),
    [
        ("--since=1h", True, 1),
        ("--since=1h", False, 0),
        ("--since=5m", True, 0),
        ("--since=1h --limit=1", True, 0),
        ("--request-id=17ab", True, 0),
        ("", True, 0),
    ],
)
def test_period_fails_only_if_lines_of_it_were_dropped(dwctl, node, options, has_dropped_lines, code) -> None:
    prepare_page(node, has_dropped_lines=has_dropped_lines)
    ran = dwctl("logs", "--json", *options.split())
    assert (ran.code, ran.document["event"], "dwctl.list_cut" in ran.err) == (code, "kept", bool(code))


@pytest.mark.parametrize(("has_dropped_lines", "code"), [(True, 1), (False, 0)])
def test_request_that_is_not_found_names_the_oldest_line(dwctl, node, has_dropped_lines, code) -> None:
    prepare_page(node, lines=0, has_dropped_lines=has_dropped_lines)
    ran = dwctl("logs", "--request-id=17ab")
    assert (ran.code, "only since 20" in ran.err) == (code, True)


def test_silent_process_makes_the_result_incomplete(dwctl, node) -> None:
    prepare_page(node, has_silent_process=True)
    ran = dwctl("logs")
    assert (ran.code, "a process of n2 did not answer" in ran.err) == (5, True)
