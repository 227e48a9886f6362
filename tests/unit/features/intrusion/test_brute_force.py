"""Failed sign-ins: who is locked out, where, for how long, and who never is."""

import pytest

from dwd.features.intrusion.core.activity import ADDRESSES_MAX, KEYS_MAX
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.lockouts import GUESSERS_MAX, Allowance
from dwd.features.intrusion.lockout_filter import LOCKED_OUT, SLOWED
from dwd.features.intrusion.middleware import UNKNOWN_KEY
from dwd.net.middleware.request import Interface, Request
from tests.support.fakes.intrusion import HOME, WRONG, Watched, knock

AWAY = "203.0.113.7"


def test_sixth_failure_locks_the_key_at_that_address_for_half_an_hour_when_strict() -> None:
    watched = Watched({"strict_lockout": "on"})
    key = watched.key("ann", home=HOME)
    watched.guess(key, AWAY, 5)
    assert not watched.findings
    watched.guess(key, AWAY)
    assert watched.told() == [f"brute_force lock KEY0 of user/ann at {AWAY}"]
    watched.passes(30 * 60 - 1)
    assert watched.send(key, AWAY) == watched.send(key, AWAY, wrong=True) == LOCKED_OUT
    watched.clock.advance(1)
    assert not watched.send(key, AWAY)


def test_failures_decay_and_repeated_lockouts_grow_until_a_quiet_day() -> None:
    watched = Watched({"lockout_time": "1800"})
    key = watched.key("ann")
    watched.guess(key, AWAY, 5)
    watched.passes(3_600)
    watched.guess(key, AWAY, 5)
    assert not watched.findings
    for pause in (3_600, 3_600, 3_600, 2 * 86_400):
        watched.passes(pause)
        watched.guess(key, AWAY, 6)
    lockouts = [one.lockout for one in watched.findings if one.lockout]
    assert [(one.until_ms - one.since_ms) // 60_000 for one in lockouts] == [30, 60, 120, 30]


def test_stranger_cannot_lock_the_owner_out_anywhere() -> None:
    watched = Watched()
    key, unused = watched.key("ann", home=HOME), watched.key("bob")
    for address in (HOME, "10.0.0.99", *(f"198.51.{number}.1" for number in range(30))):
        watched.guess(key, address, 100)
    watched.guess(unused, AWAY, 100)
    assert not watched.send(key, HOME)
    assert not watched.send(key, "192.0.2.1")
    assert not watched.send(unused, "192.0.2.1")
    assert watched.told()[0] == f"brute_force alert KEY0 of user/ann at {HOME}"


def test_familiar_networks_lock_too_when_the_setting_says_so() -> None:
    watched = Watched({"lock_familiar": "on"})
    key = watched.key("ann", home=HOME)
    watched.guess(key, HOME, 6)
    assert watched.send(key, HOME) == LOCKED_OUT


def test_caller_is_spared_when_it_got_in_while_its_failures_were_on_their_way() -> None:
    watched = Watched()
    key = watched.key("ann")
    watched.guess(key, AWAY, 6)
    watched.send(key, "203.0.113.8")
    watched.passes(1)
    assert not watched.send(key, AWAY)


def test_network_is_locked_when_a_guesser_changes_its_address_but_not_for_one_address() -> None:
    watched = Watched()
    key = watched.key("ann", home=HOME)
    watched.guess(key, "2001:db8:0:1::1", 3)
    watched.guess(key, "2001:db8:0:1::2", 1_000)
    assert watched.told() == ["brute_force lock KEY0 of user/ann at 2001:db8:0:1::/64"]
    for number in (2, 3):
        watched.guess(key, f"2001:db8:0:{number}::1", 5)
    assert watched.send(key, "2001:db8:0:9::1") == LOCKED_OUT
    assert not watched.send(key, "2001:db8:1::1")


def test_sprayer_gets_one_more_try_a_key_and_clean_users_behind_its_nat_go_on() -> None:
    watched = Watched()
    regular, newcomer = watched.key("ann", home=AWAY), watched.key("bob")
    *victims, next_one = (watched.key(f"u{number}", home=HOME) for number in range(6))
    for key in victims:
        watched.guess(key, AWAY)
    assert watched.told() == [f"spraying lock {AWAY}"]
    watched.guess(next_one, AWAY)
    watched.guess(regular, AWAY, 10)
    assert watched.send(next_one, AWAY) == LOCKED_OUT
    assert watched.send(regular, AWAY, wrong=True) == WRONG
    assert not any((watched.send(regular, AWAY), watched.send(newcomer, AWAY), watched.send(next_one, HOME)))


def test_prober_cannot_tell_real_keys_from_others_once_it_is_blocked() -> None:
    watched = Watched()
    key = watched.key("ann", home=HOME)
    watched.guess("GONE", AWAY, 1_000)
    assert (watched.send("GONE", AWAY), watched.findings) == (UNKNOWN_KEY, [])
    for number in range(19):
        watched.guess(f"MADE{number}\udc80", f"::ffff:{AWAY}")
    assert watched.told() == [f"enumeration lock {AWAY}"]
    for _ in range(2):  # the second time the real key is locked as well
        requests = [Request(door=Interface.S3, address=AWAY, credential=one) for one in (key, "OTHER")]
        assert len({str(watched.middleware.masks[0](request)) for request in requests}) == 1
        watched.guess(key, AWAY)
    assert watched.send("OTHER", AWAY) == LOCKED_OUT


def test_last_admin_is_slowed_and_never_locked_out() -> None:
    watched = Watched()
    first, last = watched.key("ann", admin=True), watched.key("bob", admin=True)
    for key in (first, last, last):
        watched.guess(key, AWAY, 6)
    assert [one.answer for one in watched.findings] == ["lock", "slow"]
    watched.passes(1)
    assert watched.send(first, AWAY) == LOCKED_OUT
    assert [watched.send(last, AWAY) for _ in range(6)] == [""] * 5 + [SLOWED]


@pytest.mark.slow
def test_flood_from_one_address_makes_few_records_in_bounded_memory() -> None:
    watched = Watched()
    key = watched.key("ann", home=HOME)
    before = watched.writes
    for second in range(3):
        for number in range(5_000):
            watched.send(key, AWAY, wrong=True)
            watched.send(f"MADE{second}-{number}", AWAY)
        assert len(watched.intrusion.activity._failures[AWAY].unknown) == KEYS_MAX
        watched.passes(1)
    assert [one.detector for one in watched.findings] == ["brute_force", "enumeration"]
    assert watched.writes - before == 2


def test_flood_from_many_addresses_is_bounded_in_lockouts_and_findings() -> None:
    watched = Watched({"lockout_failures": "2"})
    key = watched.key("ann")
    for second in range(12):
        for number in range(2 * (ADDRESSES_MAX + 5)):
            watched.send(key, f"11.{second}.{number // 2}.1", wrong=True)
        watched.passes(1)
    assert watched.intrusion.activity.missed == 12 * 10
    assert len(watched.lockouts.list_active(watched.clock.unix_ms())) == watched.writes == GUESSERS_MAX
    assert len(watched.findings) < GUESSERS_MAX + 40
    watched.passes(30 * 60)
    watched.guess(key, AWAY, 2)
    assert watched.send(key, AWAY) == LOCKED_OUT


@pytest.mark.parametrize(
    ("real", "minutes", "subject"), [(True, 10, "KEY0 of user/ann at"), (False, 30, "the cluster")]
)
def test_one_failure_a_minute_from_ever_new_addresses_is_seen(real: bool, minutes: int, subject: str) -> None:
    watched = Watched()
    key = watched.key("ann", home=HOME)
    for minute in range(minutes):
        assert not watched.findings
        watched.send(key if real else f"MADE{minute}", f"11.0.{minute}.1", wrong=True)
        watched.passes(60)
    assert watched.told()[0].startswith(f"distributed alert {subject}")


def test_thousand_addresses_that_each_fail_once_a_minute_are_seen_and_can_be_shut_out() -> None:
    watched = Watched({"distributed.answer": "lock"})
    key = watched.key("ann", home=HOME)
    for number in range(1_000):
        watched.send(key, f"11.{number // 250}.{number % 250}.1", wrong=True)
        if number % 17 == 16:
            watched.passes(1)
    assert watched.told() == ["distributed lock KEY0 of user/ann at unfamiliar networks"]
    assert (watched.send(key, AWAY), watched.send(key, HOME)) == (LOCKED_OUT, "")


def test_allow_list_lifts_a_lockout_and_stops_the_count_until_it_ends() -> None:
    watched = Watched({"strict_lockout": "on"})
    key = watched.key("ann")
    watched.guess(key, AWAY, 6)
    watched.allowances.append(Allowance(target="203.0.0.0/16", detectors=(Detector.RATE,)))
    watched.passes(1)
    assert watched.send(key, AWAY) == LOCKED_OUT
    watched.allowances.append(Allowance(target="203.0.0.0/16", until_ms=watched.clock.unix_ms() + 60_000))
    watched.guess(key, "203.0.5.5", 6)
    assert (watched.send(key, AWAY, wrong=True), len(watched.findings)) == (WRONG, 1)
    watched.passes(60)
    assert watched.send(key, AWAY) == LOCKED_OUT


@pytest.mark.parametrize("code", ["s3.request_time_too_skewed", "rest.expired_token", UNKNOWN_KEY])
def test_refusal_is_no_guess_at_the_key_when_the_secret_was_not_the_reason(code: str) -> None:
    watched = Watched()
    key = watched.key("ann")
    for _ in range(20):
        knock(watched.middleware, Request(door=Interface.S3, address=AWAY, credential=key), "", code)
    watched.passes(1)
    assert not watched.findings
