"""The bundled attacks against real daemons."""

import itertools
import os
from collections.abc import Callable
from functools import partial

import pytest

from perf.demos.attack_steps import GUESSER, HOME, PROBER, SPRAYED, THIEF, Attack, Key, require_loopback
from tests.console.visitor import Visitor
from tests.integration.owasp import send
from tests.support.daemons.harness import Cluster, until

OBJECTS = 20
FLOOD = 3_000


def attack_on(cluster: Cluster) -> Attack:
    cluster.dwctl("settings", "set", "security.strict_lockout", "on").good()
    return Attack(cluster.document["s3"], lambda *words: cluster.dwctl(*words).good().json, print)


@pytest.mark.parametrize("target", ["http://192.0.2.1:9000", "http://localhost:9000", "http://127.0.0.1.example.org"])
def test_script_refuses_a_target_that_is_no_address_of_loopback(target: str) -> None:
    with pytest.raises(SystemExit, match="is refused"):
        require_loopback(target)


@pytest.mark.slow
def test_guesser_is_locked_out_at_all_nodes_until_an_operator_lets_it_in(cluster: Cluster) -> None:
    attack = attack_on(cluster)
    user, key = attack.employ("ann")
    try:
        attack.guess(key)
        cluster.dwctl("security", "allow", "add", GUESSER, "--comment", "a scanner of our own").good()
        attack.works(GUESSER, key)
        cluster.dwctl("security", "allow", "remove", GUESSER).good()
        (lockout,) = cluster.dwctl("security", "unlock", GUESSER).good().json["lockouts"]
        assert (lockout["account"], lockout["until_unix_ms"] - lockout["since_unix_ms"]) == (f"user/{user}", 1_800_000)
    finally:
        cluster.dwctl("settings", "unset", "security.strict_lockout").good()
        cluster.dwctl("user", "delete", user, "--yes").good()


@pytest.mark.campaign
def test_every_step_is_stopped_and_alerted_and_lockouts_outlast_a_restart(make_cluster: Callable[..., Cluster]) -> None:
    def lockouts(place: str) -> list[object]:
        return [one for one in cluster.dwctl("security", "lockouts").good().json["lockouts"] if one["place"] == place]

    cluster = make_cluster(3)
    attack = attack_on(cluster)
    cluster.dwctl("settings", "set", "security.learning_time", "0s").good()
    cluster.dwctl("settings", "set", "security.mass_delete.limit", str(OBJECTS)).good()
    user, key = attack.employ("ann")
    attack.spray([attack.employ(f"staff{number}")[1] for number in range(SPRAYED)], neighbour=key)
    attack.probe(key)
    until("the prober's try is locked", lambda: attack.send(PROBER, key.guessed()) and len(lockouts(PROBER)) == 2)
    attack.destroy(user, key, attack.fill(key, OBJECTS), OBJECTS)
    rules = {"AttackSeen", "DataUnderAttack"}
    until("alerts fire", lambda: rules <= {one["rule"] for one in cluster.dwctl("alert", "list").good().json["alerts"]})
    cluster.act("kill", *cluster.names)
    cluster.start_all(cluster.names)
    attack.works(HOME, key)
    attack.works(THIEF, key)
    assert attack.send(PROBER, key).is_lockout
    cluster.dwctl("security", "unlock", PROBER).good()
    attack.works(PROBER, key)


@pytest.mark.campaign
def test_gateway_worker_refuses_a_locked_key_as_soon_as_its_daemon_does(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    attack = attack_on(make_cluster(1))
    _, key = attack.employ("ann")
    path = f"/{attack.fill(key, 0)}/k"
    assert any(attack.send(THIEF, key.guessed()).is_lockout for _ in range(100_000))
    assert attack.send(THIEF, key, "PUT", path, b"x").is_lockout


@pytest.mark.campaign
def test_ransomware_sweeps_and_guessed_tokens_are_stopped_beside_a_gateway_worker(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(1)
    attack, numbers = attack_on(cluster), itertools.count()
    for name, value in (("learning_time", "0s"), ("ransomware.limit", "5"), ("listing_sweep.limit", "5")):
        cluster.dwctl("settings", "set", f"security.{name}", value).good()
    (_, key), (_, curious) = attack.employ("ann"), attack.employ("bob")
    bucket = attack.fill(key, 0)
    attack.guess(curious)  # once this is judged, so are the first requests from home, and the thief's network is new

    def encrypt() -> bool:
        path = f"/{bucket}/{next(numbers)}.txt"
        replies = [attack.send(HOME, key, "PUT", path, b"plain"), attack.send(THIEF, key, "GET", path)]
        return all(one.is_lockout for one in (*replies, attack.send(THIEF, key, "PUT", path, os.urandom(4096))))

    until("the thief is locked out", encrypt)
    until("the sweep is slowed", lambda: attack.send(THIEF, curious, path=f"/b-{next(numbers)}").status == 503)
    for door in (at_rest_api, at_console):
        token = cluster.dwctl("token", "create", door.__name__.replace("_", "-"), "--role", "auditor").good().json
        guess = partial(door, cluster, token["name"], f"{token['id']}_{'x' * 43}")
        assert "locked out" not in guess()
        until("the guesser is locked out", lambda: "locked out" in guess())  # noqa: B023
        assert "locked out" in door(cluster, token["name"], token["secret"])
    found = {one["detector"]: one["answer"] for one in cluster.dwctl("security", "lockouts").good().json["lockouts"]}
    assert found == {"ransomware": "lock", "listing_sweep": "slow", "brute_force": "lock"}
    for number in range(FLOOD):
        attack.send(PROBER, Key(f"DWAK{number:016}", "x"))
    assert (
        0
        < len(cluster.dwctl("audit", "query", "--address", PROBER, "--limit", "1000").good().json["records"])
        < FLOOD / 10
    )


def at_rest_api(cluster: Cluster, _name: str, word: str) -> str:
    headers = {"Authorization": f"Bearer {word}"}
    return send(cluster.node("n1")["admin"], "GET", "/api/v1/security", headers=headers).body.decode()


def at_console(cluster: Cluster, name: str, word: str) -> str:
    return Visitor(f"http://{cluster.node('n1')['admin']}").post("/ui/sign-in", user=name, key=word).body.decode()
