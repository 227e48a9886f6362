"""Keeping views, and who sees which."""

import json
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound
from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.catalogue import View
from dwd.features.sql.core.view_options import option_text
from dwd.features.sql.files import views as module
from dwd.features.sql.files.views import Views, new_view
from dwd.features.sql.ports import Requester
from dwd.meta.core.control.rows import Role
from dwd.meta.records import Records
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.unit.features.sql.files.conftest import OWNER, Lake, operator, user


def view(name: str, pattern: str, columns: int = 1) -> View:
    return View(name=name, pattern=pattern, format="csv", columns=(Column(name="salary", type="BIGINT"),) * columns)


@pytest.mark.parametrize(
    ("name", "pattern", "said", "comment"),
    [
        ("objects", "bkt/*.csv", "", ""),
        ("pg_class", "bkt/*.csv", "", ""),
        ("Objects", "bkt/*.csv", "", ""),
        ('a"b', "bkt/*.csv", "", ""),
        ("v", "/etc/*.csv", "", ""),
        ("v", "bkt/*", "", ""),
        ("v", "bkt/*.csv", "xml", ""),
        ("v", "bkt/*.csv", "", "\x1b[2J"),
    ],
)
def test_view_is_refused_when_something_is_wrong(name: str, pattern: str, said: str, comment: str) -> None:
    assert new_view("v", "bkt/*.csv.gz", "", "", taken={"objects"}).format == "csv"
    with pytest.raises(InvalidArgument):
        new_view(name, pattern, said, comment, taken={"objects"})


async def test_views_are_bounded_and_replaced_only_on_request(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "VIEWS_MAX", 1)
    views = Views(lake.node.meta, lake.node.context, CLOCK)
    await views.create(view("a", "bkt/1"), replacing=False, by="op")
    with pytest.raises(AlreadyExists):
        await views.create(view("a", "bkt/2"), replacing=False, by="op")
    with pytest.raises(InvalidArgument, match="too_many_views"):
        await views.create(view("b", "bkt/2"), replacing=False, by="op")
    await views.create(view("a", "bkt/3", columns=2_000), replacing=True, by="op")
    assert (await views.find("a")).view == view("a", "bkt/3", columns=0)
    await views.drop("a", by="op")
    with pytest.raises(NotFound):
        await views.drop("a", by="op")


async def test_view_tells_no_more_than_its_files_would(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    views = Views(lake.node.meta, lake.node.context, CLOCK)
    patterns = {
        "closed": "bkt/closed/*",
        "exact": "bkt/open/k",
        "gone": "old/*",
        "listed": "bkt/l/*",
        "open": "bkt/open/*",
    }
    for name, pattern in patterns.items():
        await views.create(view(name, pattern), replacing=False, by="op")

    async def seen(requester: Requester, *, in_scope: bool = True) -> str:
        found = await views.list_visible(requester, lambda _: in_scope)
        return " ".join(one.name.upper() if one.columns else one.name for one in found)

    assert await seen(OWNER) == "CLOSED EXACT LISTED OPEN"
    assert await seen(operator(Role.AUDITOR)) == "closed exact gone listed open"
    assert await seen(operator(Role.OPERATOR), in_scope=False) == ""
    assert await seen(user("ann")) == ""
    await lake.allow_ann(get="open/*", prefix="l/*")
    assert await seen(user("ann")) == "EXACT listed"
    assert await views.list_unreadable(user("ann"), await views.list_visible(user("ann"), lambda _: True)) == ["listed"]
    monkeypatch.setattr(module, "is_regulated", lambda _view, _bucket: True)
    assert await seen(OWNER) == "closed exact listed open"


async def test_view_is_hidden_from_the_owner_of_a_later_bucket_of_its_name(lake: Lake) -> None:
    views, service, ann = Views(lake.node.meta, lake.node.context, CLOCK), lake.node.service, user("ann")
    await views.create(view("pay", "bkt/pay/*"), replacing=False, by="op")
    for owner, seen in ((OWNER, 1), (ann, 0)):
        await service.delete_bucket(OWNER.caller, "bkt", deadline=soon())
        await service.create_bucket(owner.caller, "bkt", deadline=soon())
        assert len(await views.list_visible(owner, lambda _: True)) == seen


async def test_columns_are_hidden_when_some_object_may_be_denied(lake: Lake) -> None:
    views, arn = Views(lake.node.meta, lake.node.context, CLOCK), "arn:aws:s3:::bkt/"
    usual = {"Effect": "Deny", "Principal": {"AWS": "arn:aws:iam:::user/ann"}, "Action": "s3:GetObject"}
    everything, tag = {"Resource": arn + "*"}, {"s3:ExistingObjectTag/secret": "yes"}
    allow = everything | {"Effect": "Allow"}

    async def shown(*statements: dict[str, Any]) -> bool:
        policy = json.dumps({"Version": "2012-10-17", "Statement": [usual | one for one in statements]})
        await lake.node.service.access.set_policy(OWNER.caller, "bkt", policy.encode(), deadline=soon())
        return bool((await views.redact_columns(user("ann"), view("pay", "bkt/pay/*"))).columns)

    assert await shown(allow, {"Resource": arn + "other/*"})
    assert await shown(allow, {"NotResource": arn + "pay/*"})
    assert await shown(allow, everything | {"Condition": {"StringEquals": {"aws:username": "bob"}}})
    assert not await shown(allow, {"Resource": arn + "pay/board.csv"})
    assert not await shown(allow, {"Resource": arn + "*.csv"})
    assert not await shown(allow, everything | {"Condition": {"StringEquals": tag}})
    assert not await shown({**allow, "Condition": {"StringNotEquals": tag}})
    assert not await shown(allow | {"Resource": arn + "pay/"})
    assert not await shown({"Effect": "Allow", "NotResource": arn + "pay/board.csv"})
    assert not await shown(allow | {"Resource": arn + "pay/*.csv"})
    hidden = [await views.redact_columns(user("ann"), view(kind, f"bkt/pay/*.{kind}")) for kind in ("csv", "json")]
    assert await views.list_unreadable(user("ann"), hidden) == ["json"]


async def test_view_keeps_its_options_also_in_the_form_of_release_1_5(lake):
    typed = {"Delim": ";", "header": "False", "skip": "2", "nullstr": "-999", "quote": "'", "names": "[no, 'it''s']"}
    made = new_view("a", "bkt/*.csv", "", "", taken=(), options=typed | {"types": "{'z': 'DATE', 'a':'DECIMAL(9,2)'}"})
    assert dict(made.options) == {
        "delim": ";",
        "header": False,
        "skip": 2,
        "nullstr": "-999",
        "quote": "'",
        "names": ("no", "it's"),
        "types": (("z", "DATE"), ("a", "DECIMAL(9,2)")),
    }
    shown = {name: option_text(value) for name, value in made.options}
    assert new_view("a", "bkt/*.csv", "", "", taken=(), options=shown) == made
    views = Views(lake.node.meta, lake.node.context, CLOCK)
    await views.create(made, replacing=False, by="op")
    assert await views.list_visible(OWNER, lambda _: True) == ((await views.find("a")).view,) == (made,)
    suffixed = replace(await views.find("a"), view=replace(made, format=f"{made.format} with options"))
    await Records(module.KIND, module.KeptView, meta=lake.node.meta, clock=CLOCK).put("a", suffixed)
    assert (await views.find("a")).view == made


@pytest.mark.parametrize(
    "options",
    [
        {"delimeter": ";"},
        {"skip": "two"},
        {"format": "csv"},
        {"names": "['a'"},
        {"names": "[" * 3000},
        {"names": "[&a x, *a]"},
    ],
)
def test_view_is_refused_when_an_option_is_wrong(options):
    with pytest.raises(InvalidArgument, match="invalid_read"):
        new_view("a", "bkt/*.csv", "", "", taken=(), options=options)
