"""The daemon's observers learn from a worker's sums what they would learn from its requests."""

import random  # noqa: TID251 - seeded
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.features.intrusion.core.activity import Use
from dwd.features.intrusion.middleware import IntrusionMiddleware
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.node.gateway_workers.requests import FinishedRequests, decode_finished

NOISE = random.Random(0).randbytes(512)


def make_request(effect: Effect, number: int, **fields: Any) -> Request:
    usual = {"who": "user/ann", "bucket": "b", "size": 9, "sample": NOISE if effect is Effect.WRITE else b""}
    return Request(door=Interface.S3, effect=effect, key=f"\udcff{number}", **usual | fields)


def make_detector() -> IntrusionMiddleware:
    detector = IntrusionMiddleware(Mock(), Mock(), b"secret")
    detector.watching = True
    return detector


def count_uses(requests: list[Request]) -> tuple[Use, ...]:
    detector = make_detector()
    for request in requests:
        detector.observe(request)
    return detector.activity.drain_report().uses


def report(requests: list[Request]) -> list[Request]:
    finished, middleware, reported = FinishedRequests(), Middleware(), list[Request]()
    make_detector().install(middleware)
    finished.set_sampling_secret(middleware.sampling_secret)
    for request in requests:
        finished.add(request)
    while finished:
        reported += decode_finished(finished.pop_batch())
    return reported


def test_requests_are_summed_unless_they_were_refused() -> None:
    refusals = [make_request(Effect.READ, number, refused=True, code="s3.access_denied") for number in range(2)]
    *sums, first, second = report([make_request(Effect.READ, number) for number in range(3_000)] + refusals)
    assert len(sums) < 10
    assert (sum(total.count for total in sums), sum(total.size for total in sums)) == (3_000, 27_000)
    assert (first.key, second.key, second.refused) == ("\udcff0", "\udcff1", True)


@pytest.mark.parametrize("seed", range(3))
def test_intrusion_detection_counts_the_same_when_requests_are_summed(seed: int) -> None:
    rng = random.Random(seed)
    effects = (Effect.READ, Effect.WRITE, Effect.DELETE, Effect.LIST)
    variants = [{}] * 9 + [{"who": ""}, {"bucket": "c"}, {"address": "10.0.0.1"}, {"code": "x"}, {"size": 0}]
    variants += [{"sample": b"text"}, {"presigned": True}, {"whole": make_request(Effect.DELETE, 0)}]
    requests = [make_request(rng.choice(effects), rng.randrange(150), **rng.choice(variants)) for _ in range(1_000)]
    assert any(use.scrambled for use in count_uses(requests))
    assert count_uses(report(requests)) == count_uses(requests)


@pytest.mark.parametrize("is_other_a_worker", [False, True])
@pytest.mark.parametrize(
    ("steps", "is_attack"), [("Rw", True), ("rW", True), ("WrW", True), ("RwR", True), ("wR", False), ("Wr", False)]
)
def test_overwrites_are_judged_by_when_they_happened(steps: str, is_attack: bool, is_other_a_worker: bool) -> None:
    """Each step reads or writes all objects. A worker that reports last serves the steps in upper case."""
    detector, late, other = make_detector(), FinishedRequests(), FinishedRequests()
    for worker in (other, late):
        worker.set_sampling_secret(b"secret")
    for step in steps:
        effect, credential = (Effect.READ, "reader") if step in "rR" else (Effect.WRITE, "writer")
        finish = late.add if step.isupper() else other.add if is_other_a_worker else detector.observe
        for number in range(100):
            finish(make_request(effect, number, credential=credential))
    for worker in (other, late):
        for request in decode_finished(worker.pop_batch()):
            detector.observe(request)
    (in_order,) = count_uses([make_request(effect, n) for effect in (Effect.READ, Effect.WRITE) for n in range(100)])
    assert in_order.scrambled
    counted = {use.credential: use.scrambled for use in detector.activity.drain_report().uses}
    assert counted == {"reader": 0, "writer": in_order.scrambled * is_attack}
