"""A small request to one node at its defaults stays within a number of function calls.

Unlike time, that number does not depend on the machine. It covers all threads, and includes built-in functions.
To see which calls were added, run `python -m perf.api.bench_cost --against TREE --functions 30`.
"""

from functools import reduce
from operator import and_

import pytest

from tests.support.daemons.metered import run_metered_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]
CALLS_MAX = {"put": 1_800, "get": 660}
"""A PUT takes about 1,600 and a GET 580."""
REQUESTS = 50
TAGGINGS, HEADER_DECODINGS_MAX = 30, 5
BODY = bytes(range(256)) * 16


def count_own_calls(meter, send):
    """Returns the fewest calls of each function during one request, which leaves out the node's background work.

    That work makes about 10,000 calls a second, so an average over many requests grows when the machine is slow.
    """
    samples = []
    for number in range(REQUESTS):
        with meter.profiled() as calls:
            send(str(number))
        samples.append(calls)
    return reduce(and_, samples)


def test_small_put_and_get_stay_within_their_calls(tmp_path):
    with run_metered_node(tmp_path) as (meter, s3):
        s3.create_bucket(Bucket="small")
        senders = {
            "put": lambda key: s3.put_object(Bucket="small", Key=key, Body=BODY),
            "get": lambda key: s3.get_object(Bucket="small", Key=key)["Body"].read(),
        }
        of_the_meter = count_own_calls(meter, lambda _: None)
        least = {verb: (count_own_calls(meter, send) - of_the_meter).total() for verb, send in senders.items()}
    assert all(CALLS_MAX[verb] / 2 < calls <= CALLS_MAX[verb] for verb, calls in least.items()), least


def test_setting_tags_repeats_no_parsing(tmp_path):
    with run_metered_node(tmp_path) as (meter, s3):
        s3.create_bucket(Bucket="small")
        s3.put_object(Bucket="small", Key="tagged", Body=BODY)
        with meter.profiled() as calls:
            for number in range(TAGGINGS):
                tags = {"TagSet": [{"Key": "round", "Value": str(number)}]}
                s3.put_object_tagging(Bucket="small", Key="tagged", Tagging=tags)
    assert calls["dwd/objects/s3protocol/xml_read.py:_create_parser"] <= 1
    assert 0 < calls["dwd/base/header_format.py:decode_header_parts"] // TAGGINGS <= HEADER_DECODINGS_MAX
