"""Thousands of slow downloads and uploads, and one fast client, on one node beside MinIO.

Downloads read at 128 kbit/s, and uploads send at 256 kbit/s. They arrive over `--ramp` seconds, and each lasts for
`--seconds`. Every tenth download reads a whole object, and the others leave a long one unfinished. From the first
arrival to the last departure, the fast client alternates HEAD and a PUT of 200 KiB. It connects before the crowd,
because a server cannot tell a connection that opens during a flood from the rest of that flood.
The exit status is 1 if an aim is missed. `minio` must be on PATH.
"""

import argparse
import http.client
import multiprocessing
import os
import shutil
import ssl
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote, urlsplit

from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from perf.api import slow_crowd
from perf.api.slow_crowd import REFUSED, SERVED, Client, Outcomes, run_crowd
from perf.harness.aims import KIB, MIB
from perf.harness.cluster import Cluster, Store
from perf.harness.percentiles import percentiles_ms, written
from perf.peers.minio import SingleMinIO

BUCKET = "crowd"
LONG_BYTES, PUT_BYTES = 64 * MIB, 200 * KIB
PAUSE_SECONDS = 0.02
"""Between the fast client's requests, so that it loads both stores alike."""
WARM_SECONDS = 2.0
CLIENTS_PER_PROCESS = 10_000
RESTED_RATIO_MAX = 1.2


@dataclass(slots=True, kw_only=True)
class Figures:
    idle_mib: float
    peak_mib: float = 0.0
    socket_mib: float = 0.0
    """The peak of the whole machine's TCP buffers, the crowd's included."""
    cpu_seconds: float = 0.0
    seconds: float = 0.0
    latencies: dict[str, list[float]] = field(default_factory=lambda: {"HEAD": [], "PUT": []})
    fast_failures: Counter[str] = field(default_factory=Counter)
    crowd: Outcomes = field(default_factory=Outcomes)


def presign(store: Store, verb: str, key: str) -> str:
    request = AWSRequest(verb, f"{store.s3['endpoint']}/{BUCKET}/{quote(key)}")
    keys = Credentials(store.s3["access_key"], store.s3["secret_key"])
    S3SigV4QueryAuth(keys, "s3", store.s3["region"]).add_auth(request)
    return str(request.url)


def plan_crowd(store: Store, options: argparse.Namespace) -> list[Client]:
    """Returns the clients in the order of their arrival, with the uploads spread among the downloads."""
    whole, long = presign(store, "GET", "whole"), presign(store, "GET", "long")
    plans = [(at / options.downloads, "GET", long if at % 10 else whole) for at in range(options.downloads)]
    plans += [(at / options.uploads, "PUT", presign(store, "PUT", f"up-{at}")) for at in range(options.uploads)]
    rates = {"GET": slow_crowd.DOWNLOAD_BYTES_PER_SECOND, "PUT": slow_crowd.UPLOAD_BYTES_PER_SECOND}
    start = time.monotonic() + WARM_SECONDS
    return [
        Client(number=at, verb=verb, url=url, size=rates[verb] * options.seconds, starts_at=start + due * options.ramp)
        for at, (due, verb, url) in enumerate(sorted(plans))
    ]


def connect_fast_client(store: Store) -> http.client.HTTPConnection:
    address, timeout = urlsplit(store.s3["endpoint"]).netloc, slow_crowd.SILENCE_SECONDS
    connection = http.client.HTTPConnection(address, timeout=timeout)
    if store.authority:
        tls = ssl.create_default_context(cafile=store.authority)
        connection = http.client.HTTPSConnection(address, timeout=timeout, context=tls)
    connection.connect()
    return connection


def run_fast_client(
    store: Store, connection: http.client.HTTPConnection, figures: Figures, is_over: Callable[[], bool]
) -> None:
    endpoint, body = store.s3["endpoint"], os.urandom(PUT_BYTES)
    targets = {"HEAD": presign(store, "HEAD", "long"), "PUT": presign(store, "PUT", "fast")}
    with closing(connection):
        while not is_over():
            for verb, url in targets.items():
                began = time.monotonic()
                try:
                    connection.request(verb, url.removeprefix(endpoint), body=body if verb == "PUT" else None)
                    (response := connection.getresponse()).read()
                    if response.status != 200:
                        figures.fast_failures[f"{verb} {response.status}"] += 1
                except (OSError, http.client.HTTPException) as error:
                    figures.fast_failures[f"{verb} {type(error).__name__}"] += 1
                    connection.close()
                figures.latencies[verb].append(time.monotonic() - began)
                time.sleep(PAUSE_SECONDS)
            figures.socket_mib = max(figures.socket_mib, read_socket_mib())


def read_socket_mib() -> float:
    line = next(line for line in Path("/proc/net/sockstat").read_text().splitlines() if line.startswith("TCP:"))
    return int(line.split()[-1]) * os.sysconf("SC_PAGE_SIZE") / MIB


def measure(store: Store, options: argparse.Namespace) -> Figures:
    store.make_bucket(BUCKET)
    s3, download_bytes = store.client(), slow_crowd.DOWNLOAD_BYTES_PER_SECOND * options.seconds
    s3.put_object(Bucket=BUCKET, Key="long", Body=b"")
    warm_at = time.monotonic() + WARM_SECONDS
    run_fast_client(store, connect_fast_client(store), Figures(idle_mib=0), lambda: time.monotonic() > warm_at)
    figures = Figures(idle_mib=store.memory().now_mib)  # before the large PUT, whose buffers would count as idle
    for key, size in (("whole", download_bytes), ("long", LONG_BYTES + download_bytes)):
        s3.put_object(Bucket=BUCKET, Key=key, Body=os.urandom(size))
    clients, authority = plan_crowd(store, options), str(store.authority or "")
    count = len(clients) // CLIENTS_PER_PROCESS + 1
    with ProcessPoolExecutor(count, multiprocessing.get_context("spawn")) as pool:
        crowds = [pool.submit(run_crowd, clients[at::count], authority) for at in range(count)]
        connection = connect_fast_client(store)
        time.sleep(WARM_SECONDS)
        store.forget_peak()
        began, cpu_before = time.monotonic(), store.cpu_seconds()
        run_fast_client(store, connection, figures, lambda: all(crowd.done() for crowd in crowds))
    figures.seconds, figures.cpu_seconds = time.monotonic() - began, store.cpu_seconds() - cpu_before
    figures.peak_mib = store.memory().peaks_mib
    for crowd in crowds:
        figures.crowd.counts += crowd.result().counts
        figures.crowd.refusal_seconds += crowd.result().refusal_seconds
    report(store.name, figures)
    return figures


def report(name: str, figures: Figures) -> None:
    print(f"{name}: {figures.seconds:.0f} s, {figures.cpu_seconds:.1f} s of CPU")
    print(f"  crowd: {dict(figures.crowd.counts)}; failures of the fast client: {dict(figures.fast_failures) or 0}")
    for label, seconds in {**figures.latencies, "refusal": figures.crowd.refusal_seconds}.items():
        if seconds:
            print(f"  {label} p50 / p95 / p99: {written(*percentiles_ms(seconds))} ms, of {len(seconds)}")
    memory = f"{figures.idle_mib:.0f} idle, {figures.peak_mib:.0f} at most, {figures.socket_mib:.0f} in TCP buffers"
    print(f"  MiB: {memory}", flush=True)


def find_missed_aims(ours: Figures, minio: Figures | None, *, may_refuse: bool) -> list[str]:
    allowed = {SERVED, REFUSED} if may_refuse else {SERVED}
    missed = {"failed requests": bool(ours.fast_failures or ours.crowd.counts.keys() - allowed)}
    if minio is not None:
        missed["peak memory"] = ours.peak_mib > minio.peak_mib
        for verb, seconds in ours.latencies.items():
            missed[f"p99 of {verb}"] = percentiles_ms(seconds)[2] > percentiles_ms(minio.latencies[verb])[2]
    return [aim for aim, is_missed in missed.items() if is_missed]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--downloads", type=int, default=2_000)
    parser.add_argument("--uploads", type=int, default=500)
    parser.add_argument("--seconds", type=int, default=40, help="the length of each transfer")
    parser.add_argument("--ramp", type=float, default=10.0, help="the seconds over which the crowd arrives")
    parser.add_argument("--rest", type=float, default=60.0, help="the seconds until memory is read again; 0 skips that")
    parser.add_argument("--workers", type=int, default=0, help="gateway workers")
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--tenfold", action="store_true", help="ten times the crowd, without MinIO; 503 is allowed")
    parser.add_argument("--no-minio", action="store_true")
    options = parser.parse_args()
    if options.tenfold:
        options.downloads, options.uploads, options.no_minio = 10 * options.downloads, 10 * options.uploads, True
    if not options.no_minio and shutil.which("minio") is None:
        print("MinIO is not measured: install conda-forge's minio-server, and put it on PATH")
        options.no_minio = True
    return options


def main() -> None:
    options, theirs = parse_options(), None
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch, ExitStack() as ending:
        if not options.no_minio:
            minio = SingleMinIO(Path(scratch) / "minio")
            ending.callback(minio.down)
            minio.up(tls=options.tls)
            theirs = measure(minio, options)
            ending.close()
        environment = {"DWD_GATEWAY_WORKERS": str(options.workers)}
        node = Cluster.up(Path(scratch) / "dwd", nodes=1, profile="auto", environment=environment, tls=options.tls)
        ending.callback(node.down)
        ours = measure(node, options)
        missed = find_missed_aims(ours, theirs, may_refuse=options.tenfold)
        if "failed requests" in missed:
            print(node.complaints())
        if options.rest:
            time.sleep(options.rest)
            rested_mib = node.memory().now_mib
            print(f"  {options.rest:g} s later: {rested_mib:.0f} MiB, {rested_mib / ours.idle_mib:.2f} times idle")
            if rested_mib > RESTED_RATIO_MAX * ours.idle_mib:
                missed.append("memory after the crowd")
    sys.exit(f"missed aims: {', '.join(missed)}" if missed else 0)


if __name__ == "__main__":
    main()
