"""What valid keys do: attacks are found, and honest heavy clients are left alone."""

import gzip
import json
import random  # noqa: TID251 - seeded contents
from dataclasses import replace

import pytest

from dwd.features.intrusion.core.activity import USES_MAX, Overwrites, looks_encrypted
from dwd.features.intrusion.core.directory import FORGET_MS, NETWORKS_MAX
from dwd.features.intrusion.core.windows import CELLS_MAX, Counts, Members
from dwd.features.intrusion.lockout_filter import LOCKED_OUT, SLOWED
from dwd.net.middleware.request import SAMPLE_BYTES, Effect, Interface, Request
from tests.support.fakes.intrusion import HOME, Watched

AWAY = "203.0.113.7"
NOISE = random.Random(1).randbytes(SAMPLE_BYTES)
TEXT = json.dumps([{"id": number, "name": f"Müller {number}"} for number in range(99)]).encode()[:SAMPLE_BYTES]


def delete(watched: Watched, key: str, address: str, count: int) -> None:
    for number in range(count):
        watched.send(key, address, Effect.DELETE, bucket="ann-1", key=str(number))
    watched.passes(1)


def rewrite(watched: Watched, key: str, address: str, names: range | list[int], sample: bytes) -> None:
    for name in names:
        watched.send(key, address, Effect.READ, bucket="ann-1", key=f"{name}.txt", size=1)
        watched.send(key, address, Effect.WRITE, bucket="ann-1", key=f"{name}.txt", sample=sample)
    watched.passes(1)


def test_first_use_from_a_network_is_noted_once_but_not_while_learning_or_for_presigned_urls() -> None:
    watched = Watched()
    key = watched.key("ann")
    for address, pause in ((HOME, 1), ("10.0.1.1", 1), ("10.0.1.2", 86_400), (AWAY, 1), (AWAY, 3_600)):
        watched.send(key, address)
        watched.send(key, "192.0.2.1", presigned=True)
        watched.passes(pause)
    assert watched.told() == ["new_network note KEY0 of user/ann at 203.0.113.0/24"]
    assert watched.writes == 3


def test_account_that_roams_stops_learning_until_its_networks_are_forgotten() -> None:
    watched = Watched()
    key = watched.key("ann")
    for number in range(3 * NETWORKS_MAX):
        watched.send(key, f"11.0.{number}.1")
        watched.passes(1)
    assert watched.writes == NETWORKS_MAX
    for address in ("11.0.0.1", AWAY):
        watched.send(key, address)
        watched.passes(FORGET_MS / 2_000)
    assert [one.network for one in watched.familiar("user/ann").networks] == ["11.0.0.0/24", "203.0.113.0/24"]


def test_new_key_that_deletes_from_a_new_network_is_locked_everywhere_and_the_old_one_is_not() -> None:
    watched = Watched()
    old, new = watched.key("ann", home=HOME), watched.key("ann")
    delete(watched, new, AWAY, 999)
    delete(watched, old, HOME, 5_000)
    assert not watched.send(new, AWAY)
    delete(watched, new, AWAY, 1)
    assert watched.told()[1:] == ["mass_delete lock KEY1 of user/ann"]
    assert [watched.send(new, AWAY), watched.send(new, HOME), watched.send(old, HOME)] == [LOCKED_OUT, LOCKED_OUT, ""]


@pytest.mark.parametrize(("answer", "done"), [("auto", "alert"), ("lock", "lock"), ("note", "note")])
def test_deletes_from_home_get_the_answer_that_is_set_for_an_hour_after_a_new_policy(answer: str, done: str) -> None:
    watched = Watched({"mass_delete.answer": answer})
    key = watched.key("ann", home=HOME)
    for pause in (3_600, 60):
        assert not watched.findings
        watched.send(key, HOME, Effect.POLICY, action="PutBucketPolicy", bucket="ann-1")
        watched.passes(1)
        watched.passes(pause)
        delete(watched, key, HOME, 1_000)
    assert watched.told() == [f"mass_delete {done} KEY0 of user/ann"]


def test_new_administrator_is_a_change_of_privileges_but_the_first_one_is_not() -> None:
    watched = Watched()
    for name in ("root", "eve"):
        delete(watched, watched.key(name, admin=True), HOME, 1_000)
    assert watched.told() == ["mass_delete alert KEY1 of user/eve"]


def test_key_is_locked_when_it_encrypts_objects_from_a_new_network() -> None:
    watched = Watched()
    key = watched.key("ann", home=HOME)
    rewrite(watched, key, AWAY, range(300), NOISE)
    assert watched.told()[1:] == ["ransomware lock KEY0 of user/ann"]


def test_sweep_of_other_peoples_buckets_is_slowed_without_a_stranger_using_up_the_rate() -> None:
    watched = Watched()
    key = watched.key("ann", home=HOME)
    for number in range(100):
        for caller in (key, ""):
            watched.send(caller, AWAY, Effect.LIST, bucket=f"bob-{number}")
    watched.passes(1)
    assert watched.told()[1:] == ["listing_sweep slow KEY0 of user/ann", f"listing_sweep alert {AWAY}"]
    for _ in range(5):
        watched.send(key, "192.0.2.1", wrong=True)
    assert [watched.send(key, HOME) for _ in range(6)] == [""] * 5 + [SLOWED]


def test_rate_is_found_also_when_it_comes_from_more_addresses_than_a_report_holds() -> None:
    watched = Watched({"rate.limit": str(3 * USES_MAX)})
    key = watched.key("ann", home=HOME)
    for number in range(3 * USES_MAX):
        watched.send(key, f"11.0.{number // 200}.{number % 200}", presigned=True)
    assert len(watched.intrusion.activity._uses) == USES_MAX * 5 // 4 + 1
    watched.passes(1)
    assert watched.told() == ["rate alert KEY0 of user/ann"]


def test_each_file_of_a_query_counts_as_a_request_and_the_keys_of_a_batch_do_not() -> None:
    watched = Watched({"rate.limit": "50"})
    key = watched.key("ann", home=HOME)
    for effect, told in ((Effect.DELETE, []), (Effect.QUERY, ["rate alert KEY0 of user/ann"])):
        for _ in range(50):
            watched.send(key, HOME, Effect.READ, bucket="ann-1", whole=Request(door=Interface.REST, effect=effect))
        watched.passes(1)
        assert watched.told() == told


def test_honest_heavy_clients_raise_nothing_even_from_a_new_network() -> None:
    watched, draw = Watched(), random.Random(7)
    backup, editor, store, janitor = (watched.key(name, home=HOME) for name in ("bak", "ann", "db", "ann"))
    before = watched.writes
    for minute in range(6):
        names = range(300 * minute, 300 * minute + 300)
        for name in names:  # encrypted chunks are written, checked, and never changed
            watched.send(backup, AWAY, Effect.WRITE, bucket="bak-1", key=str(name), sample=draw.randbytes(SAMPLE_BYTES))
            watched.send(backup, AWAY, Effect.READ, bucket="bak-1", key=str(name), size=1)
            watched.send(backup, AWAY, Effect.LIST, bucket=f"bak-{name}")
            watched.send(store, AWAY, Effect.READ, bucket="db-1", key=str(name % 300))  # a HEAD reads nothing
            watched.send(store, AWAY, Effect.WRITE, bucket="db-1", key=str(name % 300), sample=NOISE)
        rewrite(watched, editor, AWAY, names, TEXT if minute % 2 else b"\xff\xd8\xff" + NOISE[3:])
        rewrite(watched, store, AWAY, [name % 20 for name in names], NOISE)
        delete(watched, janitor, AWAY, 1_200)
        watched.guess(editor, HOME, 3)
        watched.guess("DELETED", HOME, 50)
        watched.passes(60)
    assert {one.answer for one in watched.findings} == {"note"}
    assert watched.writes - before == 3


def test_random_bytes_look_encrypted_and_ordinary_files_do_not() -> None:
    draw = random.Random(3)
    assert all(looks_encrypted(draw.randbytes(draw.randrange(128, 513))) for _ in range(500))
    ordinary = (TEXT, bytes(512), NOISE[:100], gzip.compress(NOISE)[:512], b"\0\0\0 ftyp" + NOISE, NOISE.hex().encode())
    assert not any(map(looks_encrypted, ordinary))


def test_windows_slide_and_forget_the_quietest_subject_when_they_are_full() -> None:
    counts, members = Counts(60), Members(60)
    assert [counts.add("a", 1, at) for at in (0, 30_000, 59_000, 61_000, 200_000)] == [1, 2, 3, 3, 1]
    assert [members.add("a", one, at) for one, at in (("x", 0), ("y", 1), ("x", 2), ("z", 60_001))] == [1, 2, 2, 2]
    for number in range(CELLS_MAX):
        counts.add("loud", 1, 200_000)
        counts.add(str(number), 1, 200_000)
    assert counts.cells <= CELLS_MAX
    assert (counts.total("loud", 200_000), counts.total("a", 200_000)) == (CELLS_MAX, 0)


def test_stolen_admin_key_is_locked_although_the_other_admins_were_guessed_at() -> None:
    watched = Watched()
    other, stolen = watched.key("bob", admin=True, home=HOME), watched.key("ann", admin=True, home=HOME)
    watched.guess(other, AWAY, 6)
    rewrite(watched, stolen, AWAY, range(300), NOISE)
    assert watched.told()[-1] == "ransomware lock KEY1 of user/ann"
    rewrite(watched, other, "198.51.100.7", range(300), NOISE)
    assert watched.told()[-1] == "ransomware slow KEY0 of user/bob"


def test_invented_buckets_hide_neither_the_network_nor_the_bucket_of_an_attack() -> None:
    watched = Watched({"rate.limit": str(2 * USES_MAX)})
    thief, flooder = watched.key("ann", home=HOME), watched.key("bob", home=HOME)
    for number in range(2 * USES_MAX):
        watched.send(flooder, AWAY, Effect.READ, bucket=f"invented-{number}")
    watched.send(thief, AWAY, Effect.POLICY, action="PutBucketPolicy", bucket="ann-1")
    delete(watched, thief, AWAY, 1_000)
    stopped = [(one.detector, one.answer) for one in watched.findings if one.lockout]
    assert stopped == [("rate", "slow"), ("mass_delete", "lock")]
    assert watched.findings[-1].bucket == "ann-1"


def test_names_that_one_node_does_not_follow_are_followed_by_another() -> None:
    def unseen(secret: bytes, names: list[str]) -> list[str]:
        overwrites = Overwrites(secret)
        return [name for name in names if not overwrites.is_tracked(name)]

    chosen = unseen(b"the attacker's own", [f"{number}.txt" for number in range(1_000)])
    assert 0.15 < 1 - len(unseen(b"ours", chosen)) / len(chosen) < 0.25


def test_networks_of_oidc_subjects_are_not_learnt() -> None:
    watched = Watched()
    key = watched.key("ann")
    watched.keys[key] = replace(watched.keys[key], who="oidc/k8s/" + "x" * 255)
    watched.send(key, HOME)
    watched.passes(1)
    assert watched.writes == 0
