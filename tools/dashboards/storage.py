"""The boards about one cluster's insides: nodes and devices, blocks, consensus."""

from __future__ import annotations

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
    meaning="What each daemon uses, and how full and how fast each device is.",
    rows={
        "Nodes": (
            number("Shortest uptime", "Since a daemon last started.", line("process.uptime", combine=MIN)),
            number(
                "Versions",
                "More than one only during an upgrade.",
                line("cluster.versions", combine=MAX, of_leader=True),
                limits=((0, "green"), (2, "orange")),
            ),
            number("Nodes full", "They refuse writes.", line("node.full"), limits=ANY_IS_BAD),
            number(
                "First certificate ends in",
                "Nodes renew their own in time.",
                line("node.certificate.left", combine=MIN),
                limits=((0, "red"), (_DAY, "orange"), (7 * _DAY, "green")),
            ),
            panel("Processor", "100 % is one core. Gateway workers are included.", line("process.cpu", by="node")),
            panel("Memory", "Resident, with gateway workers.", line("process.memory", by="node")),
            panel(
                "Descriptors",
                "Open ones, as a share of the limit.",
                line("process.descriptors.open", by="node").over(line("process.descriptors.limit", by="node")),
                unit=SHARE,
            ),
            panel("Loop lag, p99", "How late the event loop runs what is due.", line("runtime.loop.lag", by="node")),
            panel(
                "Clock offset",
                "Each clock less the median of a quorum's.",
                line("raft.clock_offset_seconds", by="node"),
            ),
            panel(
                "Down",
                "1 while control's leader does not hear the node.",
                line("cluster.member.down", by="member", combine=MAX, of_leader=True),
                look=Look.STACKED,
            ),
        ),
        "Devices": (
            panel(
                "Used",
                "The share of each device that fragments take.",
                line("devices.used", by="node device").over(line("devices.capacity", by="node device")),
                look=Look.BARS,
                unit=SHARE,
                limits=FILLING,
            ),
            panel("Available", "What can still be written.", line("devices.available", by="node device")),
            panel("Device throughput", "Bytes of fragments.", line("devices.transferred", by="node device operation")),
            panel(
                "Device latency, p99",
                "One read or write of a fragment.",
                line("devices.operation.duration", by="node device operation"),
            ),
        ),
    },
)

BLOCKS = Board(
    name="blocks",
    title="Blocks and rebuild",
    meaning="How redundant the data is, and how far healing has come.",
    rows={
        "Rebuild": (
            number(
                "Progress",
                "Of the rebuild that is furthest behind. It is 100 % when there is none.",
                line("blocks.heal.progress", combine=MIN, of_leader=True),
                unit=SHARE,
                limits=((0, "orange"), (1, "green")),
            ),
            number(
                "Still to write",
                "Bytes of fragments that healing has to write.",
                line("blocks.heal.todo", of_leader=True),
                limits=ANY_IS_WORRYING,
                empty="nothing",
            ),
            number(
                "Blocks parked",
                "Healing gave up on them. See `dwctl heal list`.",
                line("blocks.heal.parked", of_leader=True),
                limits=ANY_IS_BAD,
            ),
            number(
                "Blocks unreadable",
                "Too few of their fragments can be reached.",
                line("blocks.short", state="unreadable", of_leader=True),
                limits=ANY_IS_BAD,
            ),
            panel(
                "Blocks that fall short",
                "Exposed ones are one loss from unreadable.",
                line("blocks.short", by="state", of_leader=True),
            ),
            panel(
                "Rebuild progress",
                "Of the shards that each node leads.",
                line("blocks.heal.progress", by="node"),
                unit=SHARE,
            ),
            panel(
                "Blocks to heal",
                "The most urgent go first.",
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
            panel("Time of a repair", "For one block.", *percentiles("blocks.repair.duration"), empty="no repairs"),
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
                "A write ends when it is durable everywhere.",
                line("blocks.write.duration", "write", by="scheme"),
                line("blocks.read.duration", "read", by="scheme"),
            ),
            panel(
                "Degraded reads",
                "They needed other fragments than the first choice.",
                line("blocks.reads.degraded"),
                empty="none",
            ),
            panel("Scrubbing", "Bytes that were read and verified.", line("blocks.scrubbed", by="node"), empty="idle"),
        ),
    },
)

RAFT = Board(
    name="raft",
    title="Raft and shards",
    meaning="Leaders, lag and load of control (group 0) and the shards.",
    rows={
        "Leaders": (
            number("Groups led", "Control and the shards.", line("raft.groups", role="leader", of_leader=True)),
            number(
                "Without leader",
                "The most that any node sees.",
                line("raft.leaderless", combine=MAX),
                limits=ANY_IS_BAD,
            ),
            number(
                "At risk",
                "Groups that lack a voter, and lose their quorum with the next.",
                line("raft.at_risk", of_leader=True),
                limits=ANY_IS_WORRYING,
            ),
            number("Broken replicas", "See `dwctl raft status`.", line("raft.broken"), limits=ANY_IS_BAD),
            panel(
                "Leaderships",
                "The groups that each node leads.",
                line("raft.groups", by="node", role="leader"),
                look=Look.STACKED,
            ),
            panel(
                "Changes of leader",
                "As the node that saw most has counted them.",
                line("raft.leader_changes", read=Read.INCREASE, by="group", combine=MAX),
            ),
            panel("Terms", "A term rises with each election.", line("raft.term", by="group", combine=MAX)),
        ),
        "Load and lag": (
            panel("Entries by group", "Applied each second.", line("raft.commits", by="group", combine=MAX)),
            panel("Commit latency", "From a proposal until it is applied.", *percentiles("raft.commit.duration")),
            panel(
                "Log sync, p99", "One write of the log, until it is durable.", line("raft.persist_seconds", by="node")
            ),
            panel("Applying, p99", "One batch of entries in SQLite.", line("raft.apply_seconds", by="group")),
            panel(
                "Follower lag",
                "Entries that the slowest follower lacks.",
                line("raft.follower.lag", by="group", combine=MAX, of_leader=True),
            ),
            panel(
                "Apply lag",
                "Entries that are committed, and not applied yet.",
                line("raft.apply.lag", by="node", combine=MAX),
            ),
        ),
    },
)
