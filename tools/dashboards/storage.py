"""The boards about one cluster's insides: nodes and devices, blocks, consensus."""

from dwd.runtime.observability.query import Combine, Read
from tools.dashboards.parts import (
    ANY_IS_BAD,
    ANY_IS_WORRYING,
    FILLING,
    SHARE,
    Board,
    Look,
    line,
    number,
    panel,
    percentiles,
)

MAX, MIN = Combine.MAX, Combine.MIN
_DAY = 86_400

NODES = Board(
    name="nodes",
    title="Nodes and devices",
    meaning="Resource usage of each daemon, and utilization and latency of each device.",
    rows={
        "Nodes": (
            number("Shortest uptime", "Time since the most recent daemon start.", line("process.uptime", combine=MIN)),
            number(
                "Versions",
                "More than one only during an upgrade.",
                line("cluster.versions", combine=MAX, of_leader=True),
                limits=((0, "green"), (2, "orange")),
            ),
            number("Nodes full", "Full nodes reject writes.", line("node.full"), limits=ANY_IS_BAD),
            number(
                "Next certificate expiry",
                "Nodes renew their certificates automatically.",
                line("node.certificate.left", combine=MIN),
                limits=((0, "red"), (_DAY, "orange"), (7 * _DAY, "green")),
            ),
            panel("CPU", "100 % is one core. Includes gateway workers.", line("process.cpu", by="node")),
            panel(
                "Memory", "Resident memory, including workers and device processes.", line("process.memory", by="node")
            ),
            panel(
                "File descriptors",
                "Open file descriptors, as a percentage of the limit.",
                line("process.descriptors.open", by="node").over(line("process.descriptors.limit", by="node")),
                unit=SHARE,
            ),
            panel(
                "Loop lag, p99",
                "Delay of the event loop in running scheduled callbacks.",
                line("runtime.loop.lag", by="node"),
            ),
            panel(
                "Clock offset",
                "Offset of each clock from the median of a quorum.",
                line("raft.clock_offset_seconds", by="node"),
            ),
            panel(
                "Down",
                "1 while the control group's leader cannot reach the node.",
                line("cluster.member.down", by="member", combine=MAX, of_leader=True),
                look=Look.STACKED,
            ),
        ),
        "Devices": (
            panel(
                "Used",
                "Percentage of each device used by fragments.",
                line("devices.used", by="node device").over(line("devices.capacity", by="node device")),
                look=Look.BARS,
                unit=SHARE,
                limits=FILLING,
            ),
            panel("Available", "Space available for writes.", line("devices.available", by="node device")),
            panel(
                "Device throughput",
                "Fragment bytes read and written.",
                line("devices.transferred", by="node device operation"),
            ),
            panel(
                "Device latency, p99",
                "Time to read or write one fragment.",
                line("devices.operation.duration", by="node device operation"),
            ),
        ),
    },
)

BLOCKS = Board(
    name="blocks",
    title="Blocks and rebuild",
    meaning="Data redundancy and repair progress.",
    rows={
        "Rebuild": (
            number(
                "Progress",
                "Progress of the slowest rebuild. 100 % if no rebuild is running.",
                line("blocks.heal.progress", combine=MIN, of_leader=True),
                unit=SHARE,
                limits=((0, "orange"), (1, "green")),
            ),
            number(
                "Left to write",
                "Fragment bytes that repairs still have to write.",
                line("blocks.heal.todo", of_leader=True),
                limits=ANY_IS_WORRYING,
                empty="nothing",
            ),
            number(
                "Blocks deferred",
                "Blocks whose repair failed and was deferred. See `dwctl heal list`.",
                line("blocks.heal.parked", of_leader=True),
                limits=ANY_IS_BAD,
            ),
            number(
                "Blocks unreadable",
                "Blocks with too few reachable fragments.",
                line("blocks.short", state="unreadable", of_leader=True),
                limits=ANY_IS_BAD,
            ),
            panel(
                "Under-replicated blocks",
                "Exposed blocks become unreadable after one more failure.",
                line("blocks.short", by="state", of_leader=True),
            ),
            panel(
                "Rebuild progress",
                "For the shards that each node leads.",
                line("blocks.heal.progress", by="node"),
                unit=SHARE,
            ),
            panel(
                "Blocks to heal",
                "The most urgent blocks are repaired first.",
                line("blocks.heal.blocks", by="urgency", of_leader=True),
                look=Look.STACKED,
                empty="none",
            ),
            panel(
                "Rebuild throughput",
                "Bytes that repairs read and write.",
                line("blocks.repair.read", "read"),
                line("blocks.repair.written", "written"),
                empty="no repairs",
            ),
            panel("Repairs", "By cause and outcome.", line("blocks.repairs", by="cause outcome"), empty="no repairs"),
            panel("Repair duration", "Per block.", *percentiles("blocks.repair.duration"), empty="no repairs"),
        ),
        "Reads and writes": (
            panel(
                "Block throughput",
                "Bytes before erasure coding.",
                line("blocks.written", "written"),
                line("blocks.read", "read"),
            ),
            panel(
                "Block latency, p99",
                "A write completes when it is durable on all its devices.",
                line("blocks.write.duration", "write", by="scheme"),
                line("blocks.read.duration", "read", by="scheme"),
            ),
            panel(
                "Degraded reads",
                "Reads that had to use other fragments than the preferred ones.",
                line("blocks.reads.degraded"),
                empty="none",
            ),
            panel("Scrubbing", "Bytes read and verified.", line("blocks.scrubbed", by="node"), empty="idle"),
        ),
    },
)

RAFT = Board(
    name="raft",
    title="Raft and shards",
    meaning="Leaders, lag and load of the control group (group 0) and the shards.",
    rows={
        "Leaders": (
            number(
                "Groups with leader",
                "The control group and the shards.",
                line("raft.groups", role="leader", of_leader=True),
            ),
            number(
                "Without leader",
                "Highest count seen by any node.",
                line("raft.leaderless", combine=MAX),
                limits=ANY_IS_BAD,
            ),
            number(
                "At risk",
                "Groups that are missing a voter and would lose quorum with one more failure.",
                line("raft.at_risk", of_leader=True),
                limits=ANY_IS_WORRYING,
            ),
            number("Broken replicas", "See `dwctl raft status`.", line("raft.broken"), limits=ANY_IS_BAD),
            panel(
                "Leaderships",
                "Number of groups that each node leads.",
                line("raft.groups", by="node", role="leader"),
                look=Look.STACKED,
            ),
            panel(
                "Leader changes",
                "Highest count seen by any node.",
                line("raft.leader_changes", read=Read.INCREASE, by="group", combine=MAX),
            ),
            panel("Terms", "The term increases with each election.", line("raft.term", by="group", combine=MAX)),
        ),
        "Load and lag": (
            panel("Entries by group", "Entries applied per second.", line("raft.commits", by="group", combine=MAX)),
            panel("Commit latency", "Time from a proposal until it is applied.", *percentiles("raft.commit.duration")),
            panel("Log sync, p99", "Time until one log write is durable.", line("raft.persist_seconds", by="node")),
            panel(
                "Apply latency, p99",
                "Time to apply one batch of entries in SQLite.",
                line("raft.apply_seconds", by="group"),
            ),
            panel(
                "Follower lag",
                "Entries that the slowest follower is behind.",
                line("raft.follower.lag", by="group", combine=MAX, of_leader=True),
            ),
            panel(
                "Apply lag",
                "Entries that are committed but not yet applied.",
                line("raft.apply.lag", by="node", combine=MAX),
            ),
        ),
    },
)
