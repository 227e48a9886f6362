"""Signed GETs of one object of 4 KiB from `wrk`, which leaves nearly all of the processor to the server.

dwd runs at its defaults, and with gateway workers. `minio` and `wrk` must be on PATH.
"""

import argparse
import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from perf.api.calls import Client
from perf.harness.aims import KIB, judged
from perf.harness.cluster import Store
from perf.peers.minio import MinIO
from perf.peers.single_servers import PlainMinIO, Quickstart

PATH, OF_MINIO = "/wrk/object", {1: None, 16: 2.0}


def measure_rate(store: Store, connections: int, seconds: int) -> float:
    request = AWSRequest("GET", url := store.s3["endpoint"] + PATH)
    S3SigV4Auth(Credentials(store.s3["access_key"], store.s3["secret_key"]), "s3", store.s3["region"]).add_auth(request)
    headers = [f"--header={name}: {value}" for name, value in request.headers.items()]
    command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", *headers, url]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    if "Non-2xx" in output or "Socket errors" in output:
        sys.exit(f"{store.name} fails requests:\n{output}")
    return float(re.findall(r"Requests/sec:\s+(\S+)", output)[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="of one round")
    parser.add_argument("--workers", type=int, nargs="*", default=(1, 2), help="numbers of gateway workers to compare")
    options = parser.parse_args()
    if not (MinIO.installed() and shutil.which("wrk")):
        print("skipped: minio and wrk must be on PATH")
        return
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as name, contextlib.ExitStack() as ending:
        minio, ours = PlainMinIO(Path(name, "minio")), {"the defaults": Quickstart(Path(name, "dwd"))}
        for count in options.workers:
            environment = {"DWD_GATEWAY_WORKERS": str(count)}
            ours[f"workers = {count}"] = Quickstart(Path(name, f"dwd-{count}"), environment=environment)
        for server in (servers := (minio, *ours.values())):
            ending.callback(server.down)
            server.up()
            Client(server).send("PUT /wrk")
            Client(server).send(f"PUT {PATH}", os.urandom(4 * KIB))
        verdicts = []
        for connections, aim in OF_MINIO.items():
            rounds = [
                {server: measure_rate(server, connections, options.seconds) for server in servers}
                for _ in range(options.rounds)
            ]
            for label, server in ours.items():
                ratio = median(rates[server] / rates[minio] for rates in rounds)
                verdicts.append(judged(ratio, least=aim if label == "the defaults" else None))
                rate = median(rates[server] for rates in rounds)
                print(f"{connections} connections, {label}: {rate:,.0f}/s, over MinIO {verdicts[-1]}")
    sys.exit(1 if "!" in "".join(verdicts) else 0)


if __name__ == "__main__":
    main()
