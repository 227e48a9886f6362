"""What a request costs under a session or ten policies beside a plain key, and how fast a node issues sessions."""

import argparse
import asyncio
import json
import sys
import tempfile
import time
from itertools import chain, cycle, islice, permutations
from pathlib import Path
from statistics import median
from typing import Any
from urllib.parse import urlencode

import aiohttp
import boto3
import jwt
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cryptography.hazmat.primitives.asymmetric import rsa

from perf.harness import s3_load
from perf.harness.aims import CROWD, KIB, judged
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl

BUCKET, ROLE = "iam", "arn:aws:iam:::role/bench"
CLIENTS, POLICIES, STORED = 16, 10, 64
COST_MAX, SESSIONS_MIN = 1.1, 500
Keys = dict[str, str]


def prepare(cluster: Cluster, public_key: dict[str, Any]) -> dict[str, Keys]:
    """Returns keys of a bucket's owner, of a user whom only the last of ten policies allows it, and of a session."""

    def admin(*arguments: str) -> dict[str, Any]:
        return dwctl(cluster.folder, *arguments)

    file = cluster.folder / "given.json"
    for number in range(POLICIES):
        resource = f"arn:aws:s3:::{BUCKET if number == POLICIES - 1 else f'other-{number}'}/*"
        file.write_text(json.dumps({"Statement": {"Effect": "Allow", "Action": "s3:*Object", "Resource": resource}}))
        admin("policy", "set", f"p{number}", str(file))
    attached = [f"--policy=p{number}" for number in range(POLICIES)]
    file.write_text(json.dumps({"keys": [public_key]}))
    admin("oidc", "set", "idp", "--issuer=bench", "--audience=dwd", f"--jwks-file={file}")
    admin("user", "create", "ann")
    admin("group", "create", "all", "--user=ann", *attached)
    admin("role", "create", "bench", "--user=ann", "--provider=idp", "--claim=sub=*", *attached)
    key = admin("key", "create", "ann")
    sts = boto3.client(
        "sts",
        "us-east-1",
        endpoint_url=cluster.s3["endpoint"],
        aws_access_key_id=key["id"],
        aws_secret_access_key=key["secret"],
    )
    session = sts.assume_role(RoleArn=ROLE, RoleSessionName="bench")["Credentials"]
    return {
        "plain key": {name: cluster.s3[name] for name in ("access_key", "secret_key")},
        "ten policies": {"access_key": key["id"], "secret_key": key["secret"]},
        "session": {
            "access_key": session["AccessKeyId"],
            "secret_key": session["SecretAccessKey"],
            "token": session["SessionToken"],
        },
    }


def cost_ms(cluster: Cluster, keys: Keys, verb: str, seconds: float) -> float:
    where: dict[str, Any] = {
        "endpoints": [cluster.s3["endpoint"]],
        "region": cluster.s3["region"],
        "bucket": BUCKET,
        **keys,
    }
    load = s3_load.Load(
        **where,
        prefix=str(4 * KIB),
        verb=verb,
        size=4 * KIB,
        concurrency=CLIENTS,
        seconds=seconds,
        count=WITHOUT_NUMBER,
        stored=STORED,
    )
    before, result = cluster.cpu_seconds(), s3_load.run(load)
    if result.errors:
        sys.exit(result.errors[0])
    return (cluster.cpu_seconds() - before) / len(result.latencies) * 1e3


async def sessions_per_second(url: str, form: Keys, keys: Keys | None, clients: int, seconds: float) -> float:
    """Sends the same request again and again, so that the client costs little."""
    body, headers = urlencode({**form, "RoleArn": ROLE}), {"Content-Type": "application/x-www-form-urlencoded"}
    request = AWSRequest("POST", f"{url}/", headers, body)
    if keys:
        SigV4Auth(Credentials(keys["access_key"], keys["secret_key"]), "sts", "us-east-1").add_auth(request)
    began = time.monotonic()

    async def client() -> int:
        count = 0
        async with aiohttp.ClientSession(raise_for_status=True) as http:
            while time.monotonic() - began < seconds:
                async with http.post(url, data=body, headers=dict(request.headers)) as answer:
                    count += b"<SessionToken>" in await answer.read()
        return count

    return sum(await asyncio.gather(*(client() for _ in range(clients)))) / (time.monotonic() - began)


def measure(cluster: Cluster, rounds: int, seconds: float) -> list[str]:
    signing = rsa.generate_private_key(65_537, 2_048)
    callers = prepare(cluster, jwt.algorithms.RSAAlgorithm.to_jwk(signing.public_key(), as_dict=True))
    cluster.make_bucket(BUCKET)
    lines = []
    for verb in ("put", "get"):
        costs: dict[str, list[float]] = {name: [] for name in callers}
        cost_ms(cluster, callers["plain key"], verb, 2 * seconds)  # warms up, and stores what is read
        for name in chain.from_iterable(islice(cycle(permutations(callers)), rounds)):
            costs[name].append(cost_ms(cluster, callers[name], verb, seconds))
        plain = costs.pop("plain key")
        for name, own in costs.items():
            ratios = [one / other for one, other in zip(own, plain, strict=True)]
            ratio = f"{judged(median(ratios), most=COST_MAX)} [{min(ratios):.2f}, {max(ratios):.2f}]"
            lines.append(f"{verb.upper()} 4 KiB, {name}: {ratio} times {median(plain):.2f} ms of CPU")
    claims = {"iss": "bench", "aud": "dwd", "sub": "pod", "exp": time.time() + 3_600}
    token = jwt.encode(claims, jwt.Key.load(signing, "RS256"))
    for form, keys in (
        ({"Action": "AssumeRole"}, callers["ten policies"]),
        ({"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token}, None),
    ):
        # Each response waits for its audit record, so it takes many clients to keep a node busy.
        for clients, least in ((CLIENTS, None), (CROWD, SESSIONS_MIN)):
            rate = asyncio.run(sessions_per_second(cluster.s3["endpoint"], form, keys, clients, 5 * seconds))
            lines.append(f"{form['Action']}, {clients} clients: {judged(rate, least=least, digits=0)} a second")
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=12)
    parser.add_argument("--seconds", type=float, default=1.0, help="of one round")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dwd-perf-") as scratch:
        cluster = Cluster.up(Path(scratch), nodes=3, profile="rs-2-1")
        try:
            lines = measure(cluster, options.rounds, options.seconds)
        finally:
            cluster.down()
    print(*lines, sep="\n")
    sys.exit(1 if any("!" in line for line in lines) else 0)


if __name__ == "__main__":
    main()
