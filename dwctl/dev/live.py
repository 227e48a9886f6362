"""Shows the live cluster status of `dwctl dev run`, refreshed every second."""

import time
from collections import deque
from typing import Any

lazy from rich.console import Console, Group
lazy from rich.live import Live

from dwctl.context import read_cluster
from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwctl.live_view import REFRESH_SECONDS
from dwctl.output import Output, print_line
from dwctl.session import cluster_status, connected
from dwctl.views import status_page
from dwd.base.errors import DwError
from dwd.base.units import format_bytes

RATE_SAMPLES = 6
"""The number of one-second samples used to compute the write rate."""


def watch(folder: DevFolder, document: dict[str, Any]) -> None:
    """Shows the cluster's status until interrupted, or until all daemons stop.

    If the output is not a terminal, it prints only the connection details.
    """
    names = [node["name"] for node in document["nodes"]]
    console = Output().console()
    lines = endpoint_lines(document)
    if not console.is_terminal:
        for line in lines:
            print_line(line)
        while is_any_running(folder, names):
            time.sleep(REFRESH_SECONDS)
        return
    with Live(console=console, auto_refresh=False, vertical_overflow="crop") as live:
        while is_any_running(folder, names):
            try:
                _keep_refreshing_view(folder, names, live, console, lines)
            except DwError as error:
                live.update("\n".join([*lines, "", f"status unavailable: {error.message}"]), refresh=True)
                time.sleep(REFRESH_SECONDS)


def endpoint_lines(document: dict[str, Any]) -> list[str]:
    """Formats the S3 endpoint and credentials."""
    s3 = document["s3"]
    return [
        f"S3 endpoint  {s3['endpoint']}   (region {s3['region']})",
        f"access key   {s3['access_key']}",
        f"secret key   {s3['secret_key']}",
        "SSE-C        works over HTTP here; real clusters need TLS",
    ]


def is_any_running(folder: DevFolder, names: list[str]) -> bool:
    return any(processes.live_pid(folder, name) is not None for name in names)


def _keep_refreshing_view(folder: DevFolder, names: list[str], live: Live, console: Console, lines: list[str]) -> None:
    """Keeps refreshing the view from one node. Raises DwError when that node stops responding."""
    samples: deque[tuple[float, int]] = deque(maxlen=RATE_SAMPLES)
    with connected(read_cluster(folder.cluster)) as client:
        while is_any_running(folder, names):
            status = cluster_status(client)
            samples.append((time.monotonic(), status.usage.bytes))
            head = [*lines, f"storing {format_write_rate(samples)}   Ctrl-C stops the cluster and keeps the data", ""]
            height = console.height - len(head) - 1
            page = status_page.render_status_page(status, width=console.width, height=height)
            live.update(Group(*head, page), refresh=True)
            time.sleep(REFRESH_SECONDS)


def format_write_rate(samples: deque[tuple[float, int]]) -> str:
    """Formats the growth of stored bytes per second, from (seconds, bytes) samples."""
    (start, first), (end, last) = samples[0], samples[-1]
    return f"{format_bytes(int(max(0, last - first) / (end - start)) if end > start else 0)}/s"
