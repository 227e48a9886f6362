"""A small request to one node at its defaults stays within a number of function calls.

Unlike time, that number does not depend on the machine. It covers all threads, and includes built-in functions.
To see which calls were added, run `python -m perf.api.bench_cost --against TREE --functions 30`.
"""

import pytest

from tests.support.daemons.metered import run_metered_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]
CALLS_MAX = {"put": 2_200, "get": 660}
"""A PUT takes about 1,700 and a GET 600. On a slow machine, more background work falls into the PUTs."""
REQUESTS, ROUNDS = 200, 3
TAGGINGS, HEADER_DECODINGS_MAX = 30, 5
BODY = bytes(range(256)) * 16


def test_small_put_and_get_stay_within_their_calls(tmp_path):
    with run_metered_node(tmp_path) as (meter, s3):
        s3.create_bucket(Bucket="small")
        send = {
            "put": lambda key: s3.put_object(Bucket="small", Key=key, Body=BODY),
            "get": lambda key: s3.get_object(Bucket="small", Key=key)["Body"].read(),
        }

        def count_calls(verb, turn):
            with meter.profiled() as calls:
                for number in range(REQUESTS):
                    send[verb](f"{turn}/{number}")
            return sum(count // REQUESTS for count in calls.values())  # the division drops most background work

        least = {verb: min(count_calls(verb, turn) for turn in range(ROUNDS)) for verb in CALLS_MAX}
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
