"""dwctl security: findings, lockouts and the allow-list."""

from collections.abc import Callable

from dwd.pb.admin.v1 import monitor_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
BLOCK = pb.Lockout(place="203.0.113.7", answer="lock", detector="spraying", until_unix_ms=1_801_000, strikes=1)


def test_status_says_why_nothing_is_watched_or_counted(dwctl: Dwctl, node: Node) -> None:
    node.answers["GetSecurityStatus"] = pb.SecurityStatus(why_not="it is off")
    assert "Attack detection is off: it is off." in dwctl("security", "status").out
    node.answers["GetSecurityStatus"] = pb.SecurityStatus(watching=True, why_not="no leader")
    assert "its counters are unavailable: no leader." in dwctl("security", "status").out


def test_events_are_asked_for_by_age_and_say_when_there_are_more(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListSecurityEvents"] = pb.ListSecurityEventsReply(events=[pb.SecurityEvent(seen="much")], more=True)
    ran = dwctl("security", "events", "--since", "2h", "--detector", "rate")
    assert node.asked[0][1] == pb.ListSecurityEventsRequest(seconds=7_200, detector="rate", limit=100)
    assert "much" in ran.out
    assert "--limit" in ran.err


def test_lockouts_tell_the_time_left_by_the_clock_of_the_node(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListLockouts"] = node.answers["Unlock"] = pb.LockoutsReply(lockouts=[BLOCK], now_unix_ms=1_000)
    assert "any failing key\t-\t203.0.113.7\tlock\tspraying\t30 min" in dwctl("security", "lockouts").out
    assert "cleared 1 lockout for 203.0.113.7" in dwctl("security", "unlock", "203.0.113.7").out


def test_allow_list_is_kept_and_no_time_is_never_taken_for_for_ever(dwctl: Dwctl, node: Node) -> None:
    entry = pb.Allowance(target="user/ann", detectors=["rate"], comment="load test")
    node.answers |= {"AddAllowance": entry, "RemoveAllowance": entry}
    node.answers["ListAllowances"] = pb.ListAllowancesReply(allowances=[entry])
    adding = ("security", "allow", "add", "user/ann", "--detector", "rate", "--comment", "load test", "--for")
    assert (dwctl(*adding, "0s").code, node.asked) == (2, [])
    assert "user/ann is exempt from rate" in dwctl(*adding, "1h").out
    assert node.asked[0][1].seconds == 3_600
    assert "user/ann\trate\tnever" in dwctl("security", "allow", "list").out
    assert "removed user/ann from the allow-list" in dwctl("security", "allow", "remove", "user/ann").out
