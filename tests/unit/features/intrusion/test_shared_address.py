"""Misconfigured clients do not keep out others at their address, and guessing stays slow."""

from itertools import count

import pytest

from dwd.features.intrusion.lockout_filter import LOCKED_OUT
from dwd.net.keys.access_keys import is_generated_id, looks_generated, new_access_key
from tests.support.fakes.intrusion import Watched

PROXY = "203.0.113.7"


def link(signature: object, host: object = "s3") -> dict[str, object]:
    return {"query": {"X-Amz-Signature": str(signature)}, "headers": {"host": str(host)}, "presigned": True}


def test_generated_keys_alert_and_keep_working_even_at_a_blocked_address() -> None:
    watched = Watched()
    keys = [watched.key(f"u{number}", generated=True) for number in range(6)]
    for key in keys:
        watched.guess(key, PROXY, 50)
    assert {(one.detector, one.answer) for one in watched.findings} == {("brute_force", "alert"), ("spraying", "alert")}
    for key in (*(f"GONE{number}" for number in range(20)), *keys):
        watched.guess(key, PROXY, 50)
    assert not any(watched.send(key, PROXY) for key in keys)


@pytest.mark.parametrize(
    "setting",
    [
        "strict_lockout=on",
        "lock_familiar=on",
        "brute_force.answer=lock",
        "compliance.pci=on",
        "compliance.pci@bucket/cards=on",
    ],
)
def test_generated_key_is_locked_for_half_an_hour_when_that_is_demanded(setting: str) -> None:
    watched = Watched(dict([setting.split("=")]))
    key = watched.key("ann", generated=True)
    watched.guess(key, PROXY, 6)
    watched.passes(1_799)
    assert watched.send(key, PROXY) == watched.send(key, PROXY, **link("valid")) == LOCKED_OUT


@pytest.mark.parametrize("retried", [{}, link("outdated")])
def test_valid_links_work_while_a_client_retries_with_an_outdated_secret(retried: dict[str, object]) -> None:
    watched = Watched()
    key = watched.key("ann")
    for _ in range(200):
        watched.send(key, PROXY, wrong=True, **retried)
        watched.passes(2)
        assert not watched.send(key, PROXY, **link("valid"))


@pytest.mark.parametrize("form", ["header", "link", "header and link", "form and link"])
def test_guessing_stays_slow_and_the_owner_waits_five_minutes_at_most(form: str) -> None:
    watched, numbers, tried = Watched(), count(), []
    key = watched.key("ann")
    watched.guess(key, PROXY, 6)
    watched.middleware.observers.append(lambda request: tried.append(request.code != LOCKED_OUT))
    fixed = {
        "header": {},
        "header and link": {**link("same"), "headers": {"authorization": "guess"}},
        "form and link": {**link("same"), "action": "PostObject"},
    }
    for _ in range(60):
        for _ in range(30):
            watched.send(key, PROXY, wrong=True, **fixed.get(form, link(next(numbers), next(numbers))))
        watched.passes(1)
        watched.passes(59)
    assert sum(tried) <= 300
    watched.passes(241)
    assert not watched.send(key, PROXY)


def test_valid_links_work_while_a_proxy_changes_the_host_of_others() -> None:
    watched = Watched()
    key = watched.key("ann")
    for number in range(2_000):
        watched.send(key, PROXY, wrong=True, **link(number, "upstream"))
        if number % 50 == 49:
            watched.passes(20)
        assert not watched.send(key, PROXY, **link("valid"))


def test_only_random_secrets_look_generated() -> None:
    key = new_access_key()
    assert is_generated_id(key.id)
    assert looks_generated(key.secret)
    chosen = ("minioadmin", "Password12" * 4, "abcdefghijklmnopqrstuvwxyzABCD0123456789", key.secret.lower())
    assert not any(map(looks_generated, chosen))


@pytest.mark.parametrize(("generated", "networks"), [(True, 1), (False, 1), (False, 200)])
def test_flood_of_other_broken_links_earns_no_more_guesses(generated: bool, networks: int) -> None:
    watched = Watched()
    key, other, bystander = watched.key("ann"), watched.key("bob", generated=generated), watched.key("cy")
    watched.guess(bystander, PROXY, 6)
    for number in range(6):
        watched.send(key, PROXY, wrong=True, **link(number))
    watched.passes(1)
    for number in range(1_600):
        watched.send(other, f"10.1.{number % networks}.1", wrong=True, **link(number, number))
    assert watched.send(key, PROXY, **link("right guess")) == LOCKED_OUT
    assert networks > 1 or not watched.send(bystander, PROXY, **link("valid"))
