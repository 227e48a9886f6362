"""The chapters of the tour. Each checks what its sentences claim."""

from __future__ import annotations

import sys
from dataclasses import replace
from typing import Any

from dwctl.dev.layout import DevFolder, DevNode, free_ports, load_plan, write_config, write_plan
from perf.cluster.scale.table import kept
from perf.demos.tours.clients import CALM_RATE, LARGE_EVERY, Visitors, write_files
from perf.demos.tours.record import Record
from tools import misconfigure

LAB = "lab"
TOP = "dwctl top --once --interval 2"
LIMIT, RISE_SECONDS = 120, 80.0
"""The threshold of operations a second, and when the visitors would reach it."""
OUTAGE_OBJECTS = 2_000


def fill(record: Record, objects: int) -> None:
    record.say("## Six nodes, and a bucket")
    record.say("The cluster has six daemons in three zones. The bucket must survive the loss of a whole zone.")
    record.show(f"dwctl dev up --nodes 6 --zones 3 --profile rs-4-2 --dir {LAB}")
    record.show("dwctl bucket create photos")
    record.show("dwctl bucket survive photos zone")
    write_files(record.folder / "pictures", range(objects))
    record.say(f"A directory has {objects:,} files. One in {LARGE_EVERY} is large enough to be cut into fragments.")
    record.show("dwctl object cp -r pictures dwd://photos")
    record.show("dwctl topology tree --down-to node")


def watch(record: Record) -> None:
    record.say(
        f"""From here on S3 clients ask for {CALM_RATE:.0f} objects a second, and check every byte. A tenth of their
        requests are writes. `dwctl top` is a live screen, and this is one frame of it. This page leaves out
        all but the latest events."""
    )
    record.show(TOP)


def replace_a_node(record: Record) -> None:
    record.say("## A node is drained and replaced")
    record.say("The node n6 is to go. But six fragments need six nodes, so the cluster refuses.")
    record.show("dwctl node drain n6 --dry-run", code=4)
    folder = DevFolder(root=record.folder / LAB)
    plan = load_plan(folder)
    grpc, s3, admin = (f"127.0.0.1:{port}" for port in free_ports(3))
    newcomer = DevNode(name="n7", zone=plan.nodes[-1].zone, grpc=grpc, s3=s3, admin=admin)
    write_plan(folder, replace(plan, nodes=(*plan.nodes, newcomer)))
    folder.node("n7").mkdir()
    write_config(folder, plan, newcomer)
    record.say("Its successor joins in the same zone. Then the drain is safe, and runs as a job.")
    record.show(f"dwctl node join-token | dwd join - --config {LAB}/n7/dwd.toml")
    record.show("dwctl dev start n7")
    record.until("n7 has a device", lambda: any(_is_active(one, "n7") for one in record.ask("device list")["devices"]))
    record.show("dwctl node drain n6 --no-wait")
    job = record.ask("job list --all --kind node.drain")["jobs"][0]["job"]
    record.show(TOP)
    record.show(f"dwctl job watch {job}")
    record.show("dwctl node remove n6")
    record.do("dwctl dev stop n6")
    write_plan(folder, replace(plan, nodes=(*plan.nodes[:-1], newcomer)))
    record.do("dwctl dev start n7")  # it runs already; the context forgets n6
    record.show("dwctl wait cluster=healthy heal=done")


def split_a_hot_shard(record: Record, visitors: Visitors) -> None:
    record.say("## A hot shard splits before it hurts")
    record.say(
        f"""One shard holds the metadata of all objects. A short window and a low threshold let a minute show what
        would take an hour. The clients then get faster, and would reach the threshold after {RISE_SECONDS:.0f} s."""
    )
    # The averages still remember the fill. They forget it within a few short windows, and the forecast begins anew
    # when the window changes once more.
    record.show("dwctl settings set shards.window=1s")
    record.until("the load is the clients' alone", lambda: _operations(record) < 1.5 * CALM_RATE)
    record.show(f"dwctl settings set shards.mode=predictive shards.window=2s shards.split_operations={LIMIT}")
    visitors.speed_up((LIMIT - CALM_RATE) / RISE_SECONDS)
    record.until("the load has risen", lambda: visitors.rate > LIMIT * 0.6)
    record.show("dwctl shard forecast")
    record.until("a split is decided", lambda: _split(record), seconds=2 * RISE_SECONDS)
    job = _split(record)["job"]
    if "forecast" in _split(record)["seen"]:
        record.say("The cluster trusts its forecast, and splits the shard before the load reaches the threshold.")
    else:
        record.say("In this run the forecast did not come in time, so the cluster splits at the threshold itself.")
    record.show("dwctl shard history --limit 1")
    record.until("the halves serve", lambda: len(record.ask("shard list")["shards"]) > 1)
    record.show(TOP)
    visitors.speed_up(0)
    record.say(
        """Both halves serve already. The clients calm down, and the settings go back to what they were. Each half
        still trims away the rows of the other, and the tour takes the rests out of that work."""
    )
    record.show("dwctl settings unset shards.mode shards.window shards.split_operations")
    record.show("dwctl worker set meta.upkeep --pace 0")
    record.show(f"dwctl job watch {job}")
    record.show("dwctl shard list")
    record.until("no shard moves", lambda: not record.ask("job list")["jobs"])


def lose_a_zone(record: Record, objects: int) -> None:
    record.say("## A zone is lost, and healed")
    record.say("Both nodes of zone z1 are killed without warning.")
    record.show("dwctl dev kill n1 && dwctl dev kill n4")
    record.show("dwctl wait node/n1=down node/n4=down cluster=serving")
    record.show("dwctl topology tree --down-to node")
    record.show("dwctl topology goals")
    write_files(record.folder / "more", range(objects, objects + OUTAGE_OBJECTS))
    record.say("The other four serve on, and take new objects.")
    record.show("dwctl object cp -r more dwd://photos")
    record.show(TOP)
    record.say("The zone comes back. Its nodes catch up, and what was written without them is spread over them too.")
    record.show("dwctl dev start n1 && dwctl dev start n4")
    record.show("dwctl wait node/n1=up node/n4=up cluster=healthy heal=done")
    record.until("the goal is kept", lambda: record.ask("topology goals")["goals"][0]["state"] == "kept")
    record.show("dwctl topology goals")
    record.show("dwctl cluster verify")
    record.show("dwctl events --node n1 --limit 8")


def see_the_doctor(record: Record) -> None:
    record.say("## The doctor finds five faults")
    record.say("`tools/misconfigure.py` plants them:")
    record.quote("\n".join(f"* {told}" for told in misconfigure.PLANTED.values()))
    folder = DevFolder(root=record.folder / LAB)
    misconfigure.plant(folder)
    record.do("dwctl wait node/n2=up node/n3=up cluster=serving")
    record.say("This cluster also has no backups and no channel for alerts, which the doctor is told to pass over.")
    told = record.show("dwctl doctor --skip no-backup --skip no-alert-channel", code=1)
    if missed := [check for check in misconfigure.PLANTED if check not in told]:
        sys.exit(f"the doctor did not find: {', '.join(missed)}")
    misconfigure.mend(folder)
    record.do("dwctl wait cluster=healthy")
    record.say("Once they are mended:")
    record.show("dwctl doctor --skip no-backup --skip no-alert-channel")


def end(record: Record, visitors: Visitors, objects: int) -> None:
    counts = visitors.stop()
    if counts["wrong"]:
        sys.exit(f"{counts['wrong']} reads returned wrong bytes, or none")
    record.say("## Nothing was lost")
    record.say(
        f"""The clients read {counts["read"]:,} objects and wrote {counts["written"]:,}. No read returned a wrong byte.
        They gave up on {counts["failed"]:,} requests, after trying other nodes for ten seconds. The bucket still has
        the checksum of every file. Then it is emptied."""
    )
    if f"{objects:,} unchanged" not in record.show("dwctl object cp -r pictures dwd://photos --dry-run"):
        sys.exit("the bucket differs from the directory")
    record.show("dwctl bucket empty photos --pace 0")
    record.show("dwctl bucket delete photos --yes")


def quote_scale(record: Record) -> None:
    run, figures = kept()
    if not figures:
        return
    record.say("## Beyond six nodes")
    record.say(
        f"""`make scale` runs the real decisions and state machines at up to 1,000 nodes, without daemons.
        [Its page](design/scale.md) says what each row means. The columns count nodes. The tour does not run it,
        and shows the kept run: {run}."""
    )
    for title, rows in figures.items():
        sizes = sorted({size for by_size in rows.values() for size in by_size}, key=int)
        cells = [[title, *(f"{int(size):,}" for size in sizes)], ["---", *["---:"] * len(sizes)]]
        cells += [[name, *(f"{row[size]:,g}" if size in row else "-" for size in sizes)] for name, row in rows.items()]
        record.quote("\n".join(f"| {' | '.join(line)} |" for line in cells))


def _is_active(device: dict[str, Any], node: str) -> bool:
    return (device["node_name"], device["state"]) == (node, "active")


def _operations(record: Record) -> float:
    return float(sum(one["load"]["operations"] for one in record.ask("shard list")["shards"]))


def _split(record: Record) -> dict[str, Any]:
    """Returns the decision that started a split, or nothing."""
    decisions = record.ask("shard history")["decisions"]
    return next((one for one in decisions if one["action"] == "split" and one["job"]), {})
