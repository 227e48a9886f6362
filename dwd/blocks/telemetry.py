"""Metrics for the blocks that this node reads and writes."""

from dwd.runtime.observability.metrics import Audience, counter, histogram

WRITE_SECONDS = histogram(
    "dwd.blocks.write.duration",
    "Time until a block is durable on all its devices",
    "s",
    labels=("scheme",),
    needed_by=Audience.ON_CALL,
)
READ_SECONDS = histogram(
    "dwd.blocks.read.duration", "Time to read from a block", "s", labels=("scheme",), needed_by=Audience.ON_CALL
)
WRITTEN = counter("dwd.blocks.written", "Block bytes written, before erasure coding", "By", needed_by=Audience.PLANNERS)
READ = counter("dwd.blocks.read", "Bytes read from blocks", "By", needed_by=Audience.PLANNERS)
ERRORS = counter(
    "dwd.blocks.errors",
    "Blocks that could not be read or written",
    "{error}",
    labels=("operation", "code"),
    needed_by=Audience.ON_CALL,
)
STOOD_IN = counter(
    "dwd.blocks.writes.fallback",
    "Blocks written with a fallback profile because too few devices were up",
    "{block}",
    labels=("wanted", "scheme"),
    needed_by=Audience.ON_CALL,
)
