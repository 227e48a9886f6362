"""When a certificate is due, and how loudly its end is told."""

from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.net.pki.renewal import RENEW_AT, SLACK, Alarm, Life, get_expiry_alarm, is_renewal_due

DAY = 86_400_000
LASTING = timedelta(days=90)
FOREVER = Life(begins_unix_ms=0, ends_unix_ms=7_300 * DAY)


def ending_in(days: float, *, life: float = 90) -> Life:
    return Life(begins_unix_ms=int((1_000 + days - life) * DAY) - 600_000, ends_unix_ms=int((1_000 + days) * DAY))


@pytest.mark.parametrize(("days", "due"), [(90, False), (31, False), (30, True), (1, True), (-5, True), (1_000, True)])
def test_a_certificate_is_due_when_a_third_of_its_life_is_left(days: float, due: bool) -> None:
    assert is_renewal_due(ending_in(days), FOREVER, LASTING, 1_000 * DAY) is due


def test_nothing_is_gained_when_the_authority_ends_as_soon() -> None:
    ending = ending_in(10)
    authority = Life(begins_unix_ms=0, ends_unix_ms=ending.ends_unix_ms)
    assert not is_renewal_due(ending, authority, LASTING, 1_000 * DAY)


@given(minutes=st.integers(1, 2_000_000), left=st.floats(0, 1))
def test_a_certificate_made_now_is_never_due_at_once(minutes: int, left: float) -> None:
    """Else a node would make one after the other."""
    lasting = timedelta(minutes=minutes)
    now = 1_000 * DAY
    authority = Life(begins_unix_ms=0, ends_unix_ms=now + int(lasting.total_seconds() * 1000 * 2 * left) + 1)
    ends = min(now + int(lasting.total_seconds() * 1000), authority.ends_unix_ms)
    assert not is_renewal_due(Life(begins_unix_ms=now, ends_unix_ms=ends), authority, lasting, now)


@given(minutes=st.integers(1, 2_000_000), part=st.floats(0, 1))
def test_a_certificate_is_due_before_anybody_is_alarmed(minutes: int, part: float) -> None:
    lasting = timedelta(minutes=minutes)
    begins = 1_000 * DAY
    life = Life(begins_unix_ms=begins - 600_000, ends_unix_ms=begins + int(lasting.total_seconds() * 1000))
    now = begins + int(part * lasting.total_seconds() * 1000)
    if get_expiry_alarm(life, now) is not Alarm.NONE:
        assert is_renewal_due(life, FOREVER, lasting, now) or life.seconds_left(now) <= 0 or FOREVER.ends_unix_ms < now


@pytest.mark.parametrize(
    ("days", "alarm"),
    [(22, Alarm.NONE), (21, Alarm.SOON), (7.5, Alarm.SOON), (7, Alarm.URGENT), (0, Alarm.EXPIRED), (-1, Alarm.EXPIRED)],
)
def test_alarms_come_at_21_and_7_days(days: float, alarm: Alarm) -> None:
    assert get_expiry_alarm(ending_in(days), 1_000 * DAY) is alarm
    assert get_expiry_alarm(ending_in(days, life=7_300), 1_000 * DAY) is alarm


def test_a_life_of_a_minute_alarms_within_it() -> None:
    minute = Life(begins_unix_ms=-600_000, ends_unix_ms=60_000)
    assert [get_expiry_alarm(minute, at) for at in (0, 39_999, 46_000, 56_000, 60_000)] == [
        Alarm.NONE,
        Alarm.NONE,
        Alarm.SOON,
        Alarm.URGENT,
        Alarm.EXPIRED,
    ]
    assert timedelta(seconds=1) < SLACK
    assert RENEW_AT > 1
