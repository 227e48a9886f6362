"""How long `dwctl access who` takes with 5,000 users, and how long it delays other requests.

Every user has two grants on the bucket: a home folder, and a shared folder with a condition and a Deny.
"""

import argparse
import json
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

from dwctl.context import read_cluster
from dwctl.session import connected
from perf.harness.cluster import Cluster, dwctl
from perf.meta.bench_listing import Figure

SECONDS_MAX, USERS_PER_CALL = 5.0, 100
OFFICE = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
STATEMENTS = [
    {"Effect": "Allow", "Action": "s3:*Object", "Resource": "arn:aws:s3:::files/${aws:username}/*"},
    {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::files/shared/*", "Condition": OFFICE},
    {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::files/shared/payroll/*"},
]


def create_users(folder: Path, count: int) -> None:
    names = [f"user-{number}" for number in range(count)]
    document = json.dumps({"Version": "2012-10-17", "Statement": STATEMENTS})
    with connected(read_cluster(folder / "cluster.json")) as client, ThreadPoolExecutor(32) as pool:
        client.change(client.stub.CreateBucket, client.pb.CreateBucketRequest(name="files"))
        client.change(client.iam.PutIamPolicy, client.iam_pb.PutIamPolicyRequest(name="staff", document=document))
        client.change(client.iam.CreateIamGroup, client.iam_pb.IamGroup(name="staff", policies=["staff"]))
        list(
            pool.map(lambda name: client.change(client.stub.CreateUser, client.pb.CreateUserRequest(name=name)), names)
        )
        for start in range(0, count, USERS_PER_CALL):
            request = client.iam_pb.SetIamGroupRequest(name="staff", add_users=names[start : start + USERS_PER_CALL])
            client.change(client.iam.SetIamGroup, request)


def measure(cluster: Cluster, users: int) -> float:
    cpu_before, began, delays = cluster.cpu_seconds(), time.perf_counter(), []
    with ThreadPoolExecutor(1) as pool, closing(HTTPConnection(urlsplit(cluster.s3["endpoint"]).netloc)) as probe:
        review = pool.submit(dwctl, cluster.folder, "access", "who", "files")
        while not review.done():
            sent = time.perf_counter()
            probe.request("GET", "/minio/health/live")
            probe.getresponse().read()
            delays.append(time.perf_counter() - sent)
            time.sleep(0.02)
    seconds = time.perf_counter() - began
    if sum(grant["source"] == "group" for grant in review.result()["grants"]) != 2 * users:
        sys.exit("the list does not have two grants for each user")
    print(Figure(name="access who", value=seconds, unit="s", aim=SECONDS_MAX))
    print(Figure(name="CPU time of the node", value=cluster.cpu_seconds() - cpu_before, unit="s"))
    print(Figure(name="slowest other request", value=1_000 * max(delays), unit="ms"))
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, default=5_000)
    users = parser.parse_args().users
    with tempfile.TemporaryDirectory(prefix="dwd-access-") as directory:
        cluster = Cluster.up(Path(directory), nodes=1, profile="auto")
        try:
            create_users(cluster.folder, users)
            seconds = measure(cluster, users)
        finally:
            cluster.down()
    sys.exit(seconds > SECONDS_MAX)


if __name__ == "__main__":
    main()
