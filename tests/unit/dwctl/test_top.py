"""dwctl top: rates from counters, keys, and pages of any size."""

from collections.abc import Callable

import pytest
from rich.cells import cell_len

from dwctl.top import cells
from dwctl.top.live import update_rates_and_panels
from dwctl.top.page import Picture, render_screen
from dwctl.top.rates import Flow, Rates
from dwctl.top.screen import decode_keys
from dwctl.top.view import View
from dwd.base.errors import Unavailable
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

BOUNDS = (0.001, 0.01, 0.1)


def overview(seconds: int, *, nodes: int = 12) -> pb.Overview:
    """A cluster after so many seconds, in which node K answers K requests a second and fails one."""
    found = pb.Overview()
    found.status.cluster_name, found.status.health = "lab", "degraded"
    found.status.reasons.extend(["the first\x1b[2J\nreason", "the second", "the third"])
    for k in range(1, nodes + 1):
        used = {"cpu_seconds": seconds / 8, "child_cpu_seconds": seconds / 8}
        found.status.nodes.add(id=f"id{k}", name=f"n{k}", state="up", uptime_seconds=seconds, **used)
        told = found.traffic.add(
            node=f"id{k}", uptime_seconds=seconds, sent_bytes=2048 * seconds, bounds_seconds=BOUNDS
        )
        told.operations.add(name="GetObject", failed=seconds, durations=[0, k * seconds, 0, 0])
    found.status.nodes[-1].failed_over = True
    for number in range(3):
        group = found.status.groups.add(group=number, leader="id1", commit_index=90)
        group.members.add(node="id1", role="voter", leader=True, state="leader")
        group.members.add(node="id2", role="voter", state="replicate", match_index=50)
    found.shards.add(group=1, leader="n1", end="photos/猫\x1b[2J", load={"operations": 10})
    found.shards.add(group=2, leader="n1", load={"operations": 900}, pressure=1.2, job="j7", job_kind="shard.split")
    found.jobs.add(job="j7", kind="shard.split", state="running", step_name="copy", done=1, total=4, blocker="n2")
    for number in (9, 10):
        found.events.add(id=f"e{number}", unix_ms=1, kind="bucket.created", text="猫" * 90 + "\x1b]0;owned\x07")
    return found


def picture() -> Picture:
    rates = Rates()
    rates.update(overview(100))
    return update_rates_and_panels(overview(102), rates)


def seen(*keys: str, width: int = 80, height: int = 24) -> list[str]:
    view, known = View(), picture()
    for key in keys:
        view.handle_key(key, known.panels)
    return ["".join(text for text, _ in line) for line in render_screen(known, view, width, height)]


def chosen(lines: list[str]) -> list[str]:
    return next(line for line in lines if line.startswith(">"))[1:].split()


def test_rates_are_differences_by_each_nodes_own_time() -> None:
    rates = picture().rates
    assert (rates.nodes["id3"].requests, rates.nodes["id3"].sent, rates.cores["id3"]) == (3, 2048, 0.25)
    assert (rates.total.requests, rates.operations["GetObject"].failed) == (78, 12)


def test_node_is_in_no_rate_when_it_restarted_or_is_new() -> None:
    rates = Rates()
    rates.update(overview(100, nodes=1))
    rates.update(overview(5, nodes=2))
    assert (rates.nodes, rates.cores, rates.total.requests) == ({}, {}, 0)


def test_percentile_lies_inside_its_bucket() -> None:
    flow = Flow(bounds=BOUNDS, durations=[0, 90, 9, 1])
    assert [flow.percentile(share) for share in (0.45, 0.945, 0.999)] == pytest.approx([0.0055, 0.055, 0.1])
    assert Flow().percentile(0.5) is None


def test_figures_stay_short_when_they_near_the_next_unit() -> None:
    assert [cells.count(n).text for n in (0, 0.52, 9999.6, 999_600)] == ["0", "0.5", "10.0k", "1.0M"]
    assert [cells.size(n).text for n in (999, 1000, 1023.9 * 1024)] == ["999", "1.0K", "1.0M"]
    assert [cells.seconds(n).text for n in (0.00996, 0.9999, -86_400)] == ["10ms", "1.0s", "-24h"]


@pytest.mark.parametrize("keys", [(), ("2", "enter"), ("5", "enter"), ("?",), ("5", "z"), ("/", "猫")], ids=str)
def test_page_fits_and_cannot_steer_the_terminal_when_the_screen_has_any_size(keys: tuple[str, ...]) -> None:
    for width, height in ((1, 1), (7, 3), (20, 6), (40, 12), (80, 24), (81, 37), (200, 50)):
        lines = seen(*keys, width=width, height=height)
        assert (len(lines), max(map(cell_len, lines)) <= width) == (height, True), (width, height)
        assert all(line.isprintable() for line in lines)


def test_every_panel_and_the_reasons_are_there_when_the_screen_is_80_by_24() -> None:
    text = "\n".join(seen())
    for told in ("78/s", "5xx 12/s", "the second", "+1 more", "of 12", "splitting", "120%", "GetObject", "25%", "e10"):
        assert told in text


def test_wide_screen_shows_more_columns_and_all_rows() -> None:
    lines = seen(width=200, height=50)
    header = next(line for line in lines if line.startswith(" node")).split()
    second = next(line for line in lines if line.startswith(" n2")).split()
    assert second[header.index("behind")] == "40"
    assert "failed over" in next(line for line in lines if line.startswith(" n12"))
    assert ("behind" in "\n".join(seen()[:9]), any(line.startswith(" n12") for line in lines)) == (False, True)


@pytest.mark.parametrize(
    ("keys", "row"),
    [
        (["down"], "n2"),
        (["end"], "n12"),
        (["page down", "up"], "n10"),
        (["r"], "n12"),
        (["s", "s", "s"], "n12"),
        (["s", "s", "s", "r"], "n1"),
        (["down", "r"], "n2"),
        (["/", "N", "7", "enter"], "n7"),
        (["/", "n", "7", "q", "backspace", "enter", "escape"], "n1"),
        (["tab"], "2"),
        (["back tab"], "00:00:00Z"),
        (["4", "9", "", "enter", "escape"], "j7"),
    ],
    ids=str,
)
def test_cursor_is_on_the_expected_row_when_keys_were_pressed(keys: list[str], row: str) -> None:
    assert chosen(seen(*keys))[0] == row


def test_sorting_column_is_shown_when_it_would_not_fit() -> None:
    assert any(line.split()[:1] == ["node"] and "version" in line for line in seen("left", "left", width=40))


def test_row_opens_and_scrolls_no_further_than_its_end() -> None:
    assert "voter, replicate, 40 entries behind" in "\n".join(seen("2", "enter"))
    assert "dwctl shard show 2" in seen("2", "enter", "end", height=12)[-2]


def test_nothing_opens_when_the_filter_leaves_no_row() -> None:
    assert "1 nodes · none" in "\n".join(seen("/", "#", "enter", "down", "enter"))


def test_keys_are_named_when_they_come_in_one_piece() -> None:
    assert decode_keys("\x1b[A\x1bOB\x1b[6~\x1b[1;5Cé\r\x1b".encode()) == [
        "up",
        "down",
        "page down",
        "",
        "é",
        "enter",
        "escape",
    ]


def answer_twice(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.answers["GetOverview"] = overview(100)
    monkeypatch.setattr("time.sleep", lambda _: node.answers.update(GetOverview=overview(102)))


def test_top_prints_once_when_it_is_piped(
    dwctl: Callable[..., Ran], node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer_twice(node, monkeypatch)
    ran = dwctl("top", "--filter", "n7")
    assert (ran.code, "\x1b" in ran.out, "▁" in ran.out) == (0, False, False)
    assert "requests 78/s in 0/s out 24.0K/s 5xx 12/s\n" in ran.out
    assert [line.split("\t")[:4] for line in ran.out.splitlines() if "\tup\t" in line] == [["n7", "up", "-", "7"]]


def test_top_gives_exact_rates_to_scripts(
    dwctl: Callable[..., Ran], node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer_twice(node, monkeypatch)
    found = dwctl("top", "--json").document
    assert (found["traffic"]["total"]["requests_per_second"], found["shards"][1]["job"]) == (78, "j7")


def test_top_ends_with_the_error_when_no_node_ever_answers(dwctl: Callable[..., Ran], node: Node) -> None:
    node.answers["GetOverview"] = Unavailable("t.gone", "nobody is there")
    assert dwctl("top", "--once").code == 5
