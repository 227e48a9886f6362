"""How much object data passes through a daemon when other nodes want many bulk sockets.

This is a cluster of large servers, scaled down. One node with 8 gateway workers sends to one with 10 device processes.
Both have only 8,192 file descriptors, which lowers their limits on sockets. In the last row, the receiver is set
to serve fewer sockets than are wanted. Then only the streams without a socket may pass its daemon, and `dwctl doctor`
must warn.
"""

import argparse
import json
import re
import resource
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from perf.harness.aim_table import show_table
from perf.harness.aims import KIB, MIB, judged
from perf.harness.full_store import BUCKET, FullStore, open_full_store

WORKERS, DEVICES, DESCRIPTORS = 8, 10, 8_192
SOCKETS_AT_LIMIT = 128
SIZES = (100 * KIB, MIB)
"""One size for each of a worker's two streams."""
MEASURED_PUTS, CLIENTS = 120, 40
SHARE_MAX, SHARE_AT_LIMIT_MAX = 0.1, 0.6
OPENED = 'dwd_rpc_bulk_streams_total{way="tls"'
SINGLE_PROCESS = {
    "DWD_GATEWAY_WORKERS": "0",
    "DWD_BLOCKS_DEVICE_PROCESSES": "false",
    "DWD_RAFT_SHARD_PROCESSES_MAX": "0",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """`share` is what the receiving daemon writes, over the bytes of the objects. Its metadata is a part of that."""

    share: float
    sockets: float
    is_warned: bool


def restart(store: FullStore, name: str, **environment: str) -> int:
    """Restarts a node with these variables, and returns the process ID of its daemon."""
    store.dev("stop", name)
    store.environment = SINGLE_PROCESS | environment
    store.dev("start", name)
    store.dwctl("wait", "cluster=healthy", "--timeout", "300s")
    return int((store.folder / name / "dwd.pid").read_text())


def count_written_bytes(pid: int) -> int:
    return int(re.findall(r"wchar: (\d+)", Path(f"/proc/{pid}/io").read_text())[0])


def put_objects(store: FullStore, count: int) -> int:
    """Writes so many objects of each size through the first node, all sizes at once, and returns their bytes."""
    put = partial(store.cluster.load, BUCKET, "put", concurrency=CLIENTS, seconds=300, count=count)
    with ThreadPoolExecutor(len(SIZES)) as threads:
        if errors := [error for result in threads.map(put, SIZES) for error in result.errors]:
            sys.exit(f"{len(errors)} requests failed: {errors[0]}")
    return count * sum(SIZES)


def measure(store: FullStore, warming_puts: int, **receiver: str) -> Figures:
    daemon = restart(store, "n2", DWD_BLOCKS_DEVICE_PROCESSES="true", **receiver)
    opened_before = store.sum_metric(OPENED)
    put_objects(store, warming_puts)
    before = count_written_bytes(daemon)
    sent = put_objects(store, MEASURED_PUTS)
    return Figures(
        share=(count_written_bytes(daemon) - before) / sent,
        sockets=store.sum_metric(OPENED) - opened_before,
        is_warned="no bulk socket" in json.dumps(store.dwctl("doctor", check=False)),
    )


def measure_tree(tree: Path | None, warming_puts: int) -> list[Figures]:
    """Returns the figures at the defaults, and for this tree also those at the limit."""
    with open_full_store(nodes=2, devices=DEVICES, profile="auto", tree=tree, environment=SINGLE_PROCESS) as store:
        restart(store, "n1", DWD_GATEWAY_WORKERS=str(WORKERS))
        figures = [measure(store, warming_puts)]
        if tree is None:
            figures.append(measure(store, warming_puts, DWD_RPC_BULK_SOCKETS_MAX=str(SOCKETS_AT_LIMIT)))
        return figures


def format_row(name: str, figures: Figures, share_max: float | None, *, must_warn: bool) -> tuple[str, ...]:
    is_wrong = share_max is not None and figures.is_warned != must_warn
    warned = ("yes" if figures.is_warned else "no") + ("!" if is_wrong else "")
    return name, f"{figures.sockets:.0f}", judged(figures.share, most=share_max), warned


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", type=Path, help="another tree of this project, measured after this one")
    parser.add_argument("--puts", type=int, default=800, help="of each size, to open the sockets before measuring")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, DESCRIPTORS))
    default, limited = measure_tree(None, options.puts)
    rows = [format_row("defaults", default, SHARE_MAX, must_warn=False)]
    if options.against:
        (theirs,) = measure_tree(options.against.resolve(), options.puts)
        rows.append(format_row(f"  of {options.against.resolve().name}", theirs, None, must_warn=False))
    rows.append(format_row(f"at most {SOCKETS_AT_LIMIT} sockets", limited, SHARE_AT_LIMIT_MAX, must_warn=True))
    sys.exit(show_table("Bulk sockets", ("", "sockets opened", "share through the daemon", "doctor warns"), rows))


if __name__ == "__main__":
    main()
