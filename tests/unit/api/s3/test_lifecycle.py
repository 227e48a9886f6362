"""Lifecycle configurations through the gateway: taken, refused, told again; and what answers say of an expiry."""

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.api.s3.core.lifecycle import lifecycle_document, read_lifecycle
from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from dwd.meta.core.control.commands import CreateUser
from dwd.objects.core.lifecycle_rules import Rules, SmallObjects, decode_rules, encode_rules
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.s3.lifecycle import ACTIONS, DAYS, FILTERS, configuration, rule


@pytest.mark.parametrize(
    ("filter_", "action"), [*((one, DAYS) for one in FILTERS), *((FILTERS[0], one) for one in ACTIONS)]
)
def test_rule_is_told_again_as_it_was_given(filter_: str, action: str) -> None:
    given = rule(action, filter_=filter_, status="Disabled")
    kept = encode_rules(
        Rules(rules=run_to_completion(read_lifecycle(configuration(given))), small_objects=SmallObjects.STAY)
    )
    found = decode_rules(kept)
    assert found.small_objects is SmallObjects.STAY
    assert given.encode() in run_to_completion(lifecycle_document(found))


def move(days: int, storage_class: str) -> str:
    return f"<Transition><Days>{days}</Days><StorageClass>{storage_class}</StorageClass></Transition>"


@pytest.mark.parametrize(
    ("rules", "code"),
    [
        ((), "s3.malformed_xml"),
        ((rule(status="enabled"),), "s3.malformed_xml"),
        ((rule(filter_=""),), "s3.malformed_xml"),
        ((rule(filter_=FILTERS[0] + FILTERS[6]),), "s3.malformed_xml"),
        ((rule(""),), "s3.invalid_request"),
        ((rule(id_="x" * 256),), "s3.invalid_argument"),
        ((rule(), rule()), "s3.invalid_argument"),
        (tuple(rule(id_=str(n)) for n in range(1_001)), "s3.invalid_request"),
        ((rule("<Expiration><Days>0</Days></Expiration>"),), "s3.invalid_argument"),
        ((rule("<Expiration><Days>-1</Days></Expiration>"),), "s3.invalid_argument"),
        ((rule("<Expiration><Days>soon</Days></Expiration>"),), "s3.malformed_xml"),
        ((rule("<Expiration><Date>2030-01-01T01:00:00Z</Date></Expiration>"),), "s3.invalid_argument"),
        ((rule("<Expiration><Date>then</Date></Expiration>"),), "s3.malformed_xml"),
        ((rule("<Expiration><Date>0001-01-01T00:00:00+14:00</Date></Expiration>"),), "s3.malformed_xml"),
        ((rule("<Expiration><Days>1</Days><Date>2030-01-01</Date></Expiration>"),), "s3.malformed_xml"),
        ((rule(ACTIONS[5], filter_=FILTERS[3]),), "s3.invalid_request"),
        ((rule(ACTIONS[2], filter_=FILTERS[4]),), "s3.invalid_request"),
        ((rule(move(1, "STANDARD")),), "s3.malformed_xml"),
        ((rule(move(9, "STANDARD_IA") + move(9, "GLACIER")),), "s3.invalid_argument"),
        ((rule(move(9, "GLACIER") + DAYS),), "s3.invalid_argument"),
        ((rule(move(1, "GLACIER") + ACTIONS[1]),), "s3.invalid_request"),
        ((rule(filter_=FILTERS[6]), rule(id_="s")), "s3.invalid_request"),
        ((rule(filter_=FILTERS[6]), rule(id_="s", filter_="<Prefix>old/er</Prefix>")), "s3.invalid_request"),
        ((rule(filter_=FILTERS[3].replace("</Tag>", "</Tag><Tag><Key>k</Key></Tag>")),), "s3.invalid_request"),
    ],
)
def test_configuration_is_refused_as_aws_refuses_it(rules: tuple[str, ...], code: str) -> None:
    with pytest.raises(InvalidArgument) as refused:
        run_to_completion(read_lifecycle(configuration(*rules)))
    assert refused.value.code == code


def test_rules_without_an_id_get_one_each() -> None:
    bare = rule().replace("<ID>r</ID>", "")
    found = run_to_completion(read_lifecycle(configuration(bare, bare)))
    assert len({one.id for one in found} - {""}) == 2
    assert found == run_to_completion(read_lifecycle(configuration(bare, bare)))


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(objects=node.service) as running:
            assert (await running.call("PUT", "/bkt")).status == 200
            yield running


async def test_configuration_is_kept_and_removed(s3: Gateway) -> None:
    assert (await s3.call("GET", "/bkt?lifecycle")).status == 404
    header = {"x-amz-transition-default-minimum-object-size": "varies_by_storage_class"}
    assert (await s3.call("PUT", "/bkt?lifecycle", configuration(rule()), header)).status == 200
    kept = await s3.call("GET", "/bkt?lifecycle")
    assert rule().encode() in kept.body
    assert header.items() <= kept.headers.items()
    assert (await s3.call("DELETE", "/bkt?lifecycle")).status == 204
    assert (await s3.call("DELETE", "/bkt?lifecycle")).status == 204
    gone = await s3.call("GET", "/bkt?lifecycle")
    assert (gone.status, b"NoSuchLifecycleConfiguration" in gone.body) == (404, True)


async def test_answers_tell_when_an_object_expires(s3: Gateway) -> None:
    only = rule(id_="r ä", filter_="<Filter><Prefix>tmp/</Prefix></Filter>")
    assert (await s3.call("PUT", "/bkt?lifecycle", configuration(only))).status == 200
    for method, target, body in (("PUT", "/bkt/tmp/k", b"x"), ("GET", "/bkt/tmp/k", b""), ("HEAD", "/bkt/tmp/k", b"")):
        told = (await s3.call(method, target, body)).headers["x-amz-expiration"]
        assert re.fullmatch(r'expiry-date="\w{3}, \d\d \w{3} \d{4} 00:00:00 GMT", rule-id="r%20%C3%A4"', told)
    assert "x-amz-expiration" not in (await s3.call("PUT", "/bkt/k", b"x")).headers
