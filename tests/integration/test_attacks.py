"""The bundled attacks against real daemons."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from perf.attack import GUESSER, HOME, PROBER, SPRAYED, THIEF, Attack, require_loopback
from tests.integration.harness import Cluster, until

OBJECTS = 20


def attack_on(cluster: Cluster) -> Attack:
    return Attack(cluster.document["s3"], lambda *words: cluster.dwctl(*words).good().json, print)


@pytest.mark.parametrize("target", ["http://192.0.2.1:9000", "http://localhost:9000", "http://127.0.0.1.example.org"])
def test_script_refuses_a_target_that_is_no_address_of_loopback(target: str) -> None:
    with pytest.raises(SystemExit, match="is refused"):
        require_loopback(target)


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
