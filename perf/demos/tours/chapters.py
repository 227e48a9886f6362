"""The chapters of the tour. Each checks what its sentences claim."""

import sys
from dataclasses import replace
from typing import Any

from dwctl.dev.layout import DevFolder, DevNode, free_ports, load_plan, write_config, write_plan
from dwd.blocks.latency import SLUGGISH_EXPIRY_SECONDS
from perf.demos import misconfigure
from perf.demos.tours.clients import CALM_RATE, LARGE_EVERY, Visitors, write_files
from perf.demos.tours.record import Record

LAB = "lab"
DOCTOR = "dwctl doctor --skip no-backup --skip no-alert-channel"
LIMIT, RISE_SECONDS = 120, 80.0
"""The threshold of operations a second, and when the visitors would reach it."""
OUTAGE_OBJECTS = 2_000


def fill(record: Record, objects: int) -> None:
    record.say("## Create a cluster and a bucket")
    record.say("Start six nodes in three zones, and create a bucket that must survive the loss of a zone.")
    record.show(f"dwctl dev up --nodes 6 --zones 3 --profile rs-4-2 --dir {LAB}")
    record.show("dwctl bucket create photos")
    record.show("dwctl bucket survive photos zone")
    write_files(record.folder / "pictures", range(objects))
    record.say(f"Upload {objects:,} files. One in {LARGE_EVERY} is large enough to be erasure-coded.")
    record.show("dwctl object cp -r pictures dwd://photos")
    record.show("dwctl topology tree --down-to zone")
    record.say(f"From now on, S3 clients send {CALM_RATE:.0f} requests per second (10% writes) and verify every read.")


def replace_a_node(record: Record) -> None:
    record.say("## Replace a node")
    record.say("Six fragments need six nodes, so the cluster refuses to drain n6.")
    record.show("dwctl node drain n6 --dry-run", code=4)
    folder = DevFolder(root=record.folder / LAB)
    plan = load_plan(folder)
    grpc, s3, admin = (f"127.0.0.1:{port}" for port in free_ports(3))
    newcomer = DevNode(name="n7", zone=plan.nodes[-1].zone, grpc=grpc, s3=s3, admin=admin)
    write_plan(folder, replace(plan, nodes=(*plan.nodes, newcomer)))
    folder.node("n7").mkdir()
    write_config(folder, plan, newcomer)
    record.say("Add n7 in the same zone. The drain is then safe, and runs as a job.")
    record.show(f"dwctl node join-token | dwd join - --config {LAB}/n7/dwd.toml")
    record.show("dwctl dev start n7")
    # A layout change between the plan and its confirmation would invalidate the plan.
    record.until("n7 is in the layout", lambda: _has_slots(record, "n7"))
    record.do("dwctl wait heal=done")
    record.show("dwctl node drain n6")
    record.show("dwctl node remove n6")
    record.do("dwctl dev stop n6")
    write_plan(folder, replace(plan, nodes=(*plan.nodes[:-1], newcomer)))
    record.do("dwctl dev start n7")  # it runs already; the context forgets n6
    record.do("dwctl wait cluster=healthy heal=done")


def split_a_hot_shard(record: Record, visitors: Visitors) -> None:
    record.say("## Split a hot shard")
    record.say(
        f"""One shard stores all object metadata. Set a short window and a low threshold to see a split within minutes.
        The clients then speed up, and would reach the threshold in {RISE_SECONDS:.0f} s."""
    )
    # The averages still remember the fill. They forget it within a few short windows, and the forecast restarts
    # when the window changes once more.
    record.do("dwctl settings set shards.window=1s")
    record.until("the upload no longer counts as load", lambda: _operations(record) < 1.5 * CALM_RATE)
    record.show(f"dwctl settings set shards.mode=predictive shards.window=2s shards.split_operations={LIMIT}")
    visitors.speed_up((LIMIT - CALM_RATE) / RISE_SECONDS)
    record.until("the load has risen", lambda: visitors.rate > LIMIT * 0.6)
    record.show("dwctl shard forecast")
    record.until("a split is decided", lambda: _split(record), seconds=2 * RISE_SECONDS)
    job = _split(record)["job"]
    if "forecast" in _split(record)["seen"]:
        record.say("Based on the forecast, the cluster splits the shard before the load reaches the threshold.")
    else:
        record.say("Without a reliable forecast, the cluster splits the shard when the load reaches the threshold.")
    record.show("dwctl shard history --limit 1")
    record.until("both new shards serve requests", lambda: len(record.ask("shard list")["shards"]) > 1)
    visitors.speed_up(0)
    record.do("dwctl settings unset shards.mode shards.window shards.split_operations")
    record.do("dwctl worker set meta.upkeep --pace 0")  # each new shard deletes the other's rows without pauses
    record.do(f"dwctl job watch {job}")
    record.show("dwctl shard list")
    record.until("no job is running", lambda: not record.ask("job list")["jobs"])


def lose_a_zone(record: Record, objects: int) -> None:
    record.say("## Lose a zone")
    record.say("Kill both nodes of zone z1. The other four keep serving reads and writes.")
    record.show("dwctl dev kill n1 && dwctl dev kill n4")
    record.do("dwctl wait node/n1=down node/n4=down cluster=serving")
    write_files(record.folder / "more", range(objects, objects + OUTAGE_OBJECTS))
    record.show("dwctl object cp -r more dwd://photos")
    record.show("dwctl top --once", paragraphs=2)
    record.say("When the nodes restart, they catch up and receive their fragments of the new objects.")
    record.do("dwctl dev start n1 && dwctl dev start n4")
    record.do("dwctl wait node/n1=up node/n4=up cluster=healthy heal=done")
    record.until("the goal is met", lambda: record.ask("topology goals")["goals"][0]["state"] == "kept")
    record.show("dwctl cluster verify")


def see_the_doctor(record: Record) -> None:
    record.say("## Find misconfigurations")
    folder = DevFolder(root=record.folder / LAB)
    misconfigure.plant(folder)
    record.do("dwctl wait node/n2=up node/n3=up cluster=serving")
    record.say(
        f"""`misconfigure.py` injects {len(misconfigure.PLANTED)} faults, such as a wrong clock and a paused
        repair worker. `dwctl doctor` finds them all, and suggests a fix for each."""
    )
    told = record.show(DOCTOR, code=1, paragraphs=2)
    if missed := [check for check in misconfigure.PLANTED if check not in told]:
        sys.exit(f"the doctor did not find: {', '.join(missed)}")
    misconfigure.mend(folder)
    record.do("dwctl wait cluster=healthy")
    # Nodes avoid the devices of a restarted node for a while, and the doctor warns of that.
    record.retry(DOCTOR, seconds=SLUGGISH_EXPIRY_SECONDS + 60)


def end(record: Record, visitors: Visitors, objects: int) -> None:
    counts = visitors.stop()
    if counts["wrong"]:
        sys.exit(f"{counts['wrong']} reads returned wrong data or no object")
    record.say("## Verify the data")
    record.say(
        f"""No read returned wrong data, and {counts["failed"] or "no"} requests failed (clients retry on other nodes
        for ten seconds). The checksum of every file still matches."""
    )
    if f"{objects:,} unchanged" not in record.show("dwctl object cp -r pictures dwd://photos --dry-run"):
        sys.exit("the bucket differs from the directory")
    record.do("dwctl bucket empty photos --pace 0")
    record.do("dwctl bucket delete photos --yes")


def _has_slots(record: Record, node: str) -> bool:
    return any(one["node_name"] == node and one["slots"] for one in record.ask("layout show")["devices"])


def _operations(record: Record) -> float:
    return float(sum(one["load"]["operations"] for one in record.ask("shard list")["shards"]))


def _split(record: Record) -> dict[str, Any]:
    """Returns the decision that started a split, or nothing."""
    decisions = record.ask("shard history")["decisions"]
    return next((one for one in decisions if one["action"] == "split" and one["job"]), {})
