"""What a policy of 100 statements costs each request, once it was read.

    python -m perf.objects.bench_policies

Microseconds of processor for one decision, the least of seven runs. The aim is 50 for statements that name users, or
everyone, and resources. What reading one costs, and hostile ones, `perf/api/bench_parsers.py` tells.
"""

import argparse
import json
import sys
import time
import timeit
from collections.abc import Iterator

from dwd.base.work import run_to_completion
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Request, decide_access
from dwd.objects.access.document import read_policy
from dwd.objects.access.facts import RequestFacts, build_condition_context
from dwd.objects.access.principals import Principal

STATEMENTS = 100
TIMES = 2_000
RUNS = 7
FACTS = RequestFacts(address="10.1.2.3", tls_version="1.3", headers={"referer": "https://example.com/"})
ASKING = Principal(user="u99")


def policies() -> Iterator[tuple[str, list[dict[str, object]]]]:
    """Statements that the request has to be compared with to the last."""
    yield "a user and a folder each", [statement(user=f"u{n}", folder=f"team{n}/") for n in range(STATEMENTS)]
    yield "everyone, a folder each", [statement(folder=f"team{n}/") for n in range(STATEMENTS)]
    office = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
    some = [statement(user=f"u{n}", folder=f"team{n}/", condition=office) for n in range(STATEMENTS)]
    yield "a user, a folder and an address each", some
    sites = [{"StringLike": {"aws:Referer": f"http://{n}.example/*"}} for n in range(STATEMENTS)]
    yield "everyone, everything, a condition each", [statement(condition=site) for site in sites]


def statement(*, user: str = "", folder: str = "", condition: object = None) -> dict[str, object]:
    return {
        "Effect": "Allow",
        "Principal": {"AWS": f"arn:aws:iam:::user/{user}"} if user else "*",
        "Action": "s3:GetObject",
        "Resource": f"arn:aws:s3:::data/{folder}*",
        **({"Condition": condition} if condition else {}),
    }


def microseconds(statements: list[dict[str, object]]) -> float:
    document = json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()
    rules = BucketRules(owner="ann", policy=run_to_completion(read_policy(document, "data")))

    def ask() -> None:
        request = Request(
            action=Action.GET_OBJECT,
            principal=ASKING,
            context=build_condition_context(FACTS, ASKING, rules.owner),
            bucket="data",
            key="team99/report",
        )
        decide_access(request, rules)

    return min(timeit.repeat(ask, number=TIMES, repeat=RUNS, timer=time.process_time)) / TIMES * 1e6


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    for name, statements in policies():
        sys.stdout.write(f"{microseconds(statements):8.1f}  {name}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
