"""The status as people read it on narrow, short and wide terminals, and through a pipe."""

from collections.abc import Callable
from io import StringIO

import pytest
from rich.console import Console

from dwctl.session import as_document
from dwctl.tables import Column, select_visible_columns, table, to_tsv_lines
from dwctl.views import heal_page
from dwctl.views.status_page import render_status_page
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2
from tests.support.cli.scripted_node import Node, Ran

IDS = [f"{number:016x}" for number in range(0xA0, 0xAC)]


def found(nodes: int = 12) -> pb.ClusterStatusReply:
    reply = pb.ClusterStatusReply(cluster_id="ab" * 16, cluster_name="lab", health="healthy")
    for number, identity in enumerate(IDS[:nodes], 1):
        reply.nodes.add(
            id=identity,
            name=f"n{number}",
            state="up",
            zone=f"z{number}",
            grpc=f"192.168.100.{number}:7400",
            s3=f"192.168.100.{number}:7480",
            memory_bytes=100 << 20,
        )
        reply.devices.add(id=IDS[-number], node=identity, state="active", used_bytes=1 << 30, free_bytes=1 << 40)
    group = reply.groups.add(group=0, kind="control", leader=IDS[0], term=3, applied_index=10)
    group.members.add(node=IDS[0], role="voter", state="leader", leader=True)
    group.members.add(node=IDS[1], role="learner", state="replicate")
    group.members.add(node=IDS[2], role="voter", state="probe")
    return reply


def page(reply: pb.ClusterStatusReply, width: int, height: int | None = None) -> str:
    console = Console(file=StringIO(), width=width, force_terminal=True, color_system=None)
    with console.capture() as captured:
        console.print(render_status_page(reply, width=width, height=height))
    return captured.get()


@pytest.mark.parametrize("width", [60, 80, 120, 200])
def test_no_cell_is_cut_and_no_line_is_wider_than_the_terminal(width: int) -> None:
    text = page(found(), width)
    assert "…" not in text
    assert max(map(len, text.splitlines())) <= width
    assert "192.168.100.12:7480" in text


def test_the_certificate_that_ends_first_is_named() -> None:
    reply = found(3)
    reply.now_unix_ms = 1_000
    for number, node in enumerate(reply.nodes):
        node.certificate.ends_unix_ms = 1_000 + (80 - number) * 86_400_000
    reply.authorities.add(name="aa", state="signing", ends_unix_ms=1_000 + 7_000 * 86_400_000)
    assert "certificates: 78 days left on n3" in page(reply, 120)
    assert "CA: 7000 days" in page(reply, 120)
    assert "certificates" not in page(found(3), 120)


def test_less_important_columns_go_first_when_the_terminal_is_narrow() -> None:
    narrow, wide = page(found(), 60), page(found(), 200)
    assert "192.168.100.12:7400" not in narrow
    assert "192.168.100.12:7400" in wide
    for text in (narrow, wide):
        assert "n1, n3 (probe), n2 (learner)" in " ".join(text.split())


def test_ids_are_short_for_people_and_whole_in_pipes(dwctl: Callable[..., Ran], node: Node) -> None:
    assert IDS[0] not in page(found(), 200)
    assert IDS[0][:8] in page(found(), 200)
    node.answers["ClusterStatus"] = found()
    piped = dwctl("cluster", "status").out
    assert f"\t{IDS[0]}" in piped
    assert "lab is healthy" in piped
    assert "─" not in piped
    assert dwctl("cluster", "status", "--json").document["nodes"][0]["id"] == IDS[0]


@pytest.mark.parametrize("height", [40, 24, 18])
def test_live_page_fits_the_screen_and_keeps_nodes_and_head(height: int) -> None:
    text = page(found(6), 80, height)
    assert len(text.splitlines()) <= height
    assert "lab is healthy" in text
    assert "n6" in text
    if height < 24:
        assert "6 devices: 6 active, 6 GiB used" in text


def many(count: int = 40) -> pb.ClusterStatusReply:
    reply = found(3)
    for number in range(1, count):
        group = reply.groups.add(group=number, kind="shard", leader=IDS[0], term=3, hibernating=number > 10)
        group.members.add(node=IDS[0], role="voter", state="leader", leader=True)
    del reply.groups[0].members[2:]
    return reply


def test_groups_are_counted_when_there_are_many() -> None:
    text = page(many(), 120)
    assert "40 groups: 29 asleep, 11 working" in text
    assert "17 shard" not in text
    assert len(text.splitlines()) < 30


def test_groups_in_trouble_are_listed_when_there_are_many() -> None:
    reply = many()
    reply.groups[17].leader = ""
    reply.groups[18].quarantined = "its rows differ"
    reply.groups[19].members[0].state = "probe"
    text = page(reply, 120)
    assert "26 asleep, 11 working, 1 without a leader, 1 with a replica in quarantine" in text
    for number in range(1, 40):
        assert (f"\n{number} shard" in text) == (number in {17, 18, 19})


@pytest.mark.parametrize("height", [40, 24, 18])
def test_live_page_fits_the_screen_when_many_groups_are_in_trouble(height: int) -> None:
    reply = many(400)
    for group in reply.groups:
        group.leader = ""
    assert "388 more with problems" in " ".join(page(reply, 120).split())
    text = page(reply, 120, height)
    assert len(text.splitlines()) <= height
    assert "400 without a leader" in text


def test_clock_and_disk_are_told_of_each_node_when_the_terminal_is_wide() -> None:
    reply = found(3)
    reply.nodes[0].clock_offset_seconds, reply.nodes[0].clock_off = 0.612, True
    reply.nodes[1].sync_seconds, reply.nodes[1].disk_slow = 0.25, True
    text = page(reply, 200)
    assert "+612 ms off" in text
    assert "250.0 ms slow" in text


def test_nodes_are_sorted_as_people_count() -> None:
    text = page(found(), 120)
    assert text.index("n2 ") < text.index("n10 ")


def test_group_without_a_leader_says_so() -> None:
    reply = found(3)
    reply.groups[0].leader = ""
    assert "none" in page(reply, 80)


def test_cells_are_one_line_each() -> None:
    made = table("t", ("a", "b"), [("one\ntwo", "x\ty")])
    assert list(to_tsv_lines(made)) == ["a\tb", "one\\ntwo\tx\\ty"]


def test_columns_that_must_stay_stay_however_narrow_it_is() -> None:
    columns = (Column(name="name"), Column(name="extra", rank=1), Column(name="more", rank=2), "why")
    made = table("t", columns, [("a" * 30, "b" * 30, "c" * 30, "d" * 30)])
    assert select_visible_columns(made, 200) == (0, 1, 2, 3)
    assert select_visible_columns(made, 90) == (0, 1, 3)
    assert select_visible_columns(made, 10) == (0, 3)


@pytest.mark.parametrize("width", [80, 200])
def test_what_is_not_known_is_called_unknown_with_the_age_of_what_was_known(width: int) -> None:
    reply = found(3)
    reply.unknown_shards.append(1)
    text = page(reply, width)
    assert "objects: unknown, and no reachable node has an earlier value" in text
    assert "0 objects" not in text
    assert "0 not fully redundant" not in text
    reply.last_known.usage.objects, reply.last_known.usage.bytes = 12, 3 << 20
    reply.last_known.redundancy.blocks = 4
    reply.last_known.age_seconds = 40.0
    assert "objects: unknown; last known 40.0 s ago: 12 objects, 3 MiB" in page(reply, 200)
    assert "not fully redundant" not in page(reply, 200)  # no replica knows which nodes have failed since


def test_absent_figures_are_null_in_json() -> None:
    document = as_document(pb.ClusterStatusReply(usage=pb.Usage(buckets=0)))
    assert document["usage"] == {"buckets": 0, "objects": None, "bytes": None}


def test_full_device_and_node_are_called_full_with_the_time() -> None:
    reply = found(3)
    reply.nodes[0].full = "no space left while applying"
    reply.devices[0].state, reply.devices[0].reason = "full", "11 MiB free"
    reply.devices[0].full_since_unix_ms = 1_000
    text = page(reply, 200)
    assert "up, full" in text
    assert "since 1970-01-01 00:00:01Z: 11 MiB free" in text


@pytest.mark.parametrize(("health", "code"), [("healthy", 0), ("degraded", 1), ("unavailable", 5)])
def test_exit_code_tells_health_when_asked_to(node: Node, dwctl: Callable[..., Ran], health: str, code: int) -> None:
    reply = found(3)
    reply.health = health
    node.answers["ClusterStatus"] = reply
    assert dwctl("cluster", "status", "--check", "--json").code == code
    assert dwctl("cluster", "status", "--json").code == 0


def test_page_does_not_open_with_healthy_while_the_region_is_behind() -> None:
    reply = found()
    reply.region_behind = "catching up"
    assert page(reply, 120).splitlines()[0].strip() == "cluster lab is catching up"
    reply.health = "degraded"
    assert page(reply, 120).splitlines()[0].strip() == "cluster lab is degraded and catching up"


def test_page_does_not_open_with_healthy_while_critical_alerts_fire() -> None:
    reply = found()
    reply.alerts.critical = 2
    assert page(reply, 120).splitlines()[0].strip() == "cluster lab has 2 critical alerts firing"
    reply.health = "degraded"
    assert "is degraded and has 2 critical alerts firing" in page(reply, 120)


@pytest.mark.parametrize(("nodes", "single", "said"), [(1, 0, "of the metadata"), (3, 4, "of the data in 4 buckets")])
def test_a_single_copy_is_not_called_redundant(nodes: int, single: int, said: str) -> None:
    reply = found(nodes)
    reply.redundancy.MergeFrom(pb.Redundancy(blocks=4, blocks_degraded=0, single_copy_buckets=single))
    heal = heal_pb2.HealStatusReply(degraded=0, single_copy_buckets=single, nodes=[heal_pb2.HealNode()] * nodes)
    for text in (page(reply, 200), heal_page.title(heal)):
        assert f"only one copy {said}" in text
        assert "redundant" not in text
