"""dwctl shard: what it shows, and which jobs and settings it asks for."""

from collections.abc import Callable

import pytest

from dwctl import manual
from dwd.api.admin.rpc.shards import criteria_table
from dwd.pb.admin.v1 import jobs_pb2, settings_pb2
from dwd.pb.admin.v1 import shards_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
DESIGN = manual.read_markdown(manual.resolve_topic("architecture.md#shards"))
LOAD = pb.ShardLoad(operations=1_204.2, reads=1_200, writes=4.2, log_bytes=2_048, processor=0.2)
BUSY = pb.ShardInfo(group=4, start="b/m", leader="n2", voters=["n10", "n2"], objects=1_500, load=LOAD, pressure=1.2)


def planned(dwctl: Dwctl, node: Node, *words: str) -> tuple[str, dict[str, str]]:
    node.answers["PlanJob"] = jobs_pb2.JobPlanInfo(steps=["all"], hash="h")
    assert dwctl("shard", *words, "--dry-run").code == 0
    _, request = node.asked[-1]
    return request.kind, dict(request.arguments)


def test_list_shows_no_figures_for_a_shard_without_a_leader(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListShards"] = pb.ListShardsReply(
        shards=[pb.ShardInfo(group=3, job="j9", job_kind="shard.move"), BUSY]
    )
    assert [line.split("\t") for line in dwctl("shard", "list").out.splitlines()[1:]] == [
        ["3", "(first)", "none", "-", *"??????", "j9 move"],
        ["4", "b/m", "n2", "n2 n10", "1,500", "0 B", "1,204", "2 KiB", "0.20", "120%", "-"],
    ]


def test_show_says_how_the_load_lies(dwctl: Dwctl, node: Node) -> None:
    node.answers["ShowShard"] = pb.ShowShardReply(shard=BUSY, pinned=True, spread_words="the load median is b/x")
    lines = dwctl("shard", "show", "4").out.splitlines()
    assert {"voters    n2, n10 (pinned)", "load      1,200 reads/s, 4.2 writes/s"} < set(lines)
    assert lines[-1] == "keys      the load median is b/x"


def test_hot_keys_come_with_their_error_bounds(dwctl: Dwctl, node: Node) -> None:
    key = pb.HotKeyInfo(key="b/logo", shard=4, operations=900, error=3.5, share=0.75)
    node.answers["ListHotKeys"] = pb.ListHotKeysReply(keys=[key], unlisted=12, remarks=["shard 4: one key"])
    ran = dwctl("shard", "hot")
    assert ran.out.splitlines()[1] == "b/logo\t4\t900\t3.5\t75%"
    assert ran.err == "no other key exceeded 12 operations per second\nshard 4: one key\n"


def test_forecast_shows_its_past_error(dwctl: Dwctl, node: Node) -> None:
    check = pb.ForecastCheck(unix_ms=1_772_366_400_000, forecast=700, actual=760)
    one = pb.ShardForecast(shard=4, operations=760, ahead=[1_100] * 10, error=0.08, state="predicting", checks=[check])
    one.limit_in_seconds = 420
    node.answers["ForecastShards"] = pb.ForecastShardsReply(shards=[one], mode="predictive", window_seconds=60)
    lines = dwctl("shard", "forecast", "4").out.splitlines()
    assert {"4\t760\t1,100\t7 min\t8%\tpredicting", "2026-03-01 12:00:00Z\t700\t760"} < set(lines)
    node.answers["ForecastShards"] = pb.ForecastShardsReply(window_seconds=60)
    assert dwctl("shard", "forecast").out.startswith("no forecast yet")


def test_history_shows_what_was_seen_considered_and_chosen(dwctl: Dwctl, node: Node) -> None:
    one = pb.ShardDecision(shard=4, mode="aggressive", seen="much", considered=["a", "b"], chosen="split", job="j3")
    node.answers["ListShardDecisions"] = pb.ListShardDecisionsReply(decisions=[one])
    assert dwctl("shard", "history", "4").out.splitlines()[1] == "-\t4\taggressive\tmuch\ta; b\tsplit\tj3"


def test_criteria_in_the_docs_are_those_that_explain_shows(dwctl: Dwctl, node: Node) -> None:
    node.answers["ExplainShardMode"] = pb.ExplainShardModeReply(criteria=criteria_table())
    shown = [line.split("\t") for line in dwctl("shard", "mode", "explain").out.splitlines() if "\t" in line]
    head, *rows = (f"| {' | '.join(cells)} |\n" for cells in shown)
    assert "".join((head, "| --- " * len(shown[0]) + "|\n", *rows, "\n")) in DESIGN


@pytest.mark.parametrize(
    ("spread", "words", "at"),
    [
        ("shared", (), "6200"),
        ("idle", (), ""),
        ("moving", (), ""),
        ("single key", ("--force",), ""),
        ("single key", ("--at", "b/ü/x"), "6200c3bc2f78"),
    ],
)
def test_split_takes_the_key_given_or_the_load_median_or_the_key_median(
    dwctl: Dwctl, node: Node, spread: str, words: tuple[str, ...], at: str
) -> None:
    node.answers["ShowShard"] = pb.ShowShardReply(spread=spread, load_median_hex="6200" * (spread == "shared"))
    assert planned(dwctl, node, "split", "4", *words) == ("shard.split", {"shard": "4"} | ({"at": at} if at else {}))


@pytest.mark.parametrize(
    ("words", "code"), [((), "single_hot_key"), (("--at", "/k"), "bad_key"), (("--at", "b/\udcff"), "bad_key")]
)
def test_split_is_refused_for_a_single_hot_key_or_a_bad_key(
    dwctl: Dwctl, node: Node, words: tuple[str, ...], code: str
) -> None:
    node.answers["ShowShard"] = pb.ShowShardReply(spread="single key", spread_words="one key")
    assert f"(shard.{code})" in dwctl("shard", "split", "4", "--yes", *words).err
    assert node.changed == []


def test_merge_and_move_name_their_jobs(dwctl: Dwctl, node: Node) -> None:
    assert planned(dwctl, node, "merge", "4") == ("shard.merge", {"shard": "4"})
    assert planned(dwctl, node, "move", "4", "--from", "n1") == ("shard.move", {"shard": "4", "from": "n1"})
    assert planned(dwctl, node, "move", "4", "--from", "n1", "--to", "n6")[1]["to"] == "n6"


@pytest.mark.parametrize(
    ("words", "wishes"),
    [
        (("set", "moderate"), [("shards.mode", "moderate")]),
        (("set", "moderate", "--no-advise"), [("shards.mode", "moderate"), ("shards.dry_run", "")]),
        (("set", "moderate", "--advise"), [("shards.mode", "moderate"), ("shards.dry_run", "on")]),
        (("pause",), [("shards.paused", "on")]),
        (("resume",), [("shards.paused", "")]),
    ],
)
def test_mode_is_changed_as_settings(
    dwctl: Dwctl, node: Node, words: tuple[str, ...], wishes: list[tuple[str, str]]
) -> None:
    node.answers["PlanSettings"] = settings_pb2.SettingsChange()
    assert dwctl("shard", "mode", *words).code == 0
    assert [(wish.name, wish.value) for wish in node.asked[-1][1].wishes] == wishes
