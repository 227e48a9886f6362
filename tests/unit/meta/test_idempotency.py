"""Requests with idempotency keys: one effect, the same outcome, whatever command brings them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dwd.base.errors import Busy, Conflict, DwError
from dwd.meta.core import idempotency
from dwd.meta.core.idempotency import Once, extract_earlier_receipt
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import DeleteObject, Precondition, PutObject
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.versions import OLDEST
from tests.support.fakes.meta_group import Group
from tests.support.meta.blocks import put_inline

KEY = Once(key=b"k" * 32, request=b"r" * 32)
OTHER = Once(key=b"o" * 32, request=b"r" * 32)
NEW_ONLY = Precondition(if_none_match=("*",))


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    made = Group(tmp_path / "shard")
    for version in range(OLDEST + 1, idempotency.VERSION + 1):
        made.send(SetVersion(version=version))
    yield made
    made.close()


def answers(group: Group) -> int:
    return int(group.sql("SELECT count(*) FROM answered")[0][0])


def first(outcome: Outcome) -> Receipt:
    """What the request came to before."""
    assert isinstance(outcome, DwError)
    found = extract_earlier_receipt(outcome)
    assert found is not None
    return found


def test_second_command_of_a_request_changes_nothing_and_gets_the_first_receipt(shard: Group) -> None:
    made = shard.outcome(put_inline("a", precondition=NEW_ONLY), once=KEY)
    assert isinstance(made, Receipt)
    shard.send(DeleteObject(bucket="b", key="a", bucket_epoch=1))
    assert first(shard.outcome(put_inline("a", precondition=NEW_ONLY), once=KEY)) == made
    assert shard.ask(HeadObject(bucket="b", key="a")).object is None
    assert isinstance(shard.outcome(put_inline("a"), once=OTHER), Receipt)


def test_refusal_for_clients_is_kept_and_one_between_proposer_and_group_is_not(shard: Group) -> None:
    shard.send(put_inline("a"))
    failed = shard.outcome(put_inline("a", precondition=NEW_ONLY), once=KEY)
    assert isinstance(failed, Conflict)
    assert failed.code == "objects.precondition_failed"
    shard.send(DeleteObject(bucket="b", key="a", bucket_epoch=1))
    again = shard.outcome(put_inline("a", precondition=NEW_ONLY), once=KEY)
    assert repr(again) == repr(failed)
    refused = shard.outcome(PutObject(bucket="b", key="", bucket_epoch=1, size=1, etag="e", inline=b"x"), once=OTHER)
    assert isinstance(refused, DwError)
    assert isinstance(shard.outcome(put_inline("a"), once=OTHER), Receipt)


def test_key_is_refused_when_it_was_given_to_another_request(shard: Group) -> None:
    shard.outcome(put_inline("a"), once=KEY)
    other = shard.outcome(put_inline("b"), once=Once(key=KEY.key, request=b"x" * 32))
    assert isinstance(other, Conflict)
    assert other.code == "objects.idempotency_key_reused"
    assert shard.ask(HeadObject(bucket="b", key="b")).object is None


def test_answer_is_forgotten_after_a_day(shard: Group) -> None:
    shard.outcome(put_inline("a"), once=KEY)
    shard.now_ms += idempotency.KEPT_MS - 1_000
    assert isinstance(shard.outcome(put_inline("a"), once=KEY), Conflict)
    shard.now_ms += 2_000
    assert isinstance(shard.outcome(put_inline("a"), once=KEY), Receipt)
    assert answers(shard) == 1
    shard.now_ms += idempotency.KEPT_MS + 1_000
    assert isinstance(shard.outcome(put_inline("a"), once=OTHER), Receipt)
    assert answers(shard) == 1, "the old one went with the new one"


def test_further_requests_are_refused_while_as_many_answers_are_kept_as_may_be(
    shard: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(idempotency, "KEPT_MAX", 1)
    shard.outcome(put_inline("a"), once=KEY)
    assert isinstance(shard.outcome(put_inline("b"), once=OTHER), Busy)
    assert isinstance(shard.outcome(put_inline("a"), once=KEY), Conflict), "known requests are answered"
    shard.now_ms += idempotency.KEPT_MS + 1_000
    assert isinstance(shard.outcome(put_inline("b"), once=OTHER), Receipt)


def test_answer_costs_the_same_however_many_are_kept(shard: Group) -> None:
    few = shard.steps(lambda: shard.outcome(put_inline("a"), once=KEY))
    shard.sql(
        "WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)"
        " INSERT INTO answered SELECT i, CAST(i AS BLOB), x'', ?, x'' FROM n",
        shard.now_ms,
    )
    assert shard.steps(lambda: shard.outcome(put_inline("b"), once=OTHER)) < 2 * few


def test_group_of_an_earlier_version_does_as_its_daemons_do(tmp_path: Path) -> None:
    group = Group(tmp_path / "old")
    for _ in range(2):
        assert isinstance(group.outcome(put_inline("a"), once=KEY), Receipt)
    group.close()


def test_answers_are_the_same_after_the_database_was_opened_again(tmp_path: Path, shard: Group) -> None:
    made = shard.outcome(put_inline("a"), once=KEY)
    shard.close()
    again = Group(tmp_path / "shard")
    again.sequence = shard.sequence
    assert first(again.outcome(put_inline("a"), once=KEY)) == made
    again.close()
