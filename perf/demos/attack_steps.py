"""Attacks a development cluster as an intruder would, and checks that each step is seen and stopped.

It refuses every target but an address of loopback. Each attacker sends from a network of its own in 127.0.0.0/8, so it
needs Linux. `make demo-attack` shows it, and the tests of the monitor run it.
"""

import itertools
import re
import secrets
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from perf.harness.federation import until

HOME, GUESSER, SPRAYER, PROBER, THIEF = "127.0.0.1", "127.61.0.1", "127.62.0.1", "127.63.0.1", "127.64.0.1"
PAUSE_SECONDS = 0.02
"""An attacker waits so long between two requests."""
REQUEST_SECONDS = 30.0
PATIENCE_SECONDS = 90.0
SPRAYED = 5


@dataclass(frozen=True, slots=True)
class Key:
    id: str
    secret: str

    def guessed(self) -> Key:
        return Key(self.id, secrets.token_urlsafe(30))


@dataclass(frozen=True, slots=True)
class Reply:
    status: int
    message: str

    @property
    def is_good(self) -> bool:
        return self.status < 300

    @property
    def is_lockout(self) -> bool:
        return self.status == 403 and "locked out" in self.message


def require_loopback(endpoint: str) -> tuple[str, int]:
    """Returns host and port. A name is refused too, because it may lead anywhere."""
    url = urlsplit(endpoint)
    try:
        local = url.scheme == "http" and ip_address(url.hostname or "").is_loopback
    except ValueError:
        local = False
    if not local:
        sys.exit(f"{endpoint} is refused: this script attacks only loopback addresses, over plain HTTP")
    return str(url.hostname), url.port or 80


class Attack:
    """`s3` is that part of a cluster.json, and `dwctl` runs a verb there and returns its JSON.

    The cluster must have its default limits and strict lockouts. Any unexpected result ends the program.
    """

    def __init__(self, s3: dict[str, Any], dwctl: Callable[..., Any], say: Callable[[str], object]) -> None:
        self._nodes = [require_loopback(endpoint) for endpoint in s3["endpoints"]]
        self._turns = itertools.cycle(self._nodes)
        self._region, self._dwctl, self._say = s3["region"], dwctl, say
        self._tag = secrets.token_hex(2)

    def send(self, source: str, key: Key, method: str = "GET", path: str = "/", body: bytes = b"") -> Reply:
        """Signs one request, and sends it from the source address to the node whose turn it is."""
        host, port = next(self._turns)
        request = AWSRequest(method, f"http://{host}:{port}{path}", data=body)
        S3SigV4Auth(Credentials(key.id, key.secret), "s3", self._region).add_auth(request)
        with closing(HTTPConnection(host, port, timeout=REQUEST_SECONDS, source_address=(source, 0))) as connection:
            connection.request(method, path, body, dict(request.headers))
            response = connection.getresponse()
            message = re.search(r"<Message>(.*?)</Message>", response.read().decode(errors="replace"))
        return Reply(response.status, message[1] if message else "")

    def employ(self, name: str) -> tuple[str, Key]:
        """Makes a user who works from home. Returns its name and key."""
        user = f"{name}-{self._tag}"
        self._dwctl("user", "create", user)
        key = self._new_key(user)
        self.works(HOME, key)
        return user, key

    def works(self, source: str, key: Key) -> None:
        """Waits until every node serves the key from there."""
        until(f"{key.id} works from {source}", lambda: all(self.send(source, key).is_good for _ in self._nodes))

    def guess(self, key: Key) -> None:
        """Guesses the secret of one key."""
        tries, refusal = self._until_stopped(self.send(GUESSER, key.guessed()) for _ in itertools.count())
        self._say(f"Response to guess {tries}: {refusal.message}")
        self._seen("brute_force", GUESSER)
        until("every node rejects the attacker", lambda: all(self.send(GUESSER, key).is_lockout for _ in self._nodes))
        self._say("Even the correct secret is rejected from that address.")
        self.works(HOME, key)
        self._say("The key's owner can still work from the usual address.")

    def spray(self, victims: Sequence[Key], neighbour: Key) -> None:
        """Tries one secret after the other on all the keys, from an address that an honest user shares."""
        rounds = (self.send(SPRAYER, key.guessed()) for key in itertools.cycle(victims))
        tries, refusal = self._until_stopped(rounds, pause_seconds=10 * PAUSE_SECONDS)
        self._say(f"Response to attempt {tries}: {refusal.message}")
        self._seen("spraying", SPRAYER)
        self.works(SPRAYER, neighbour)
        self._say("A legitimate user behind the same NAT can still work.")

    def probe(self, real: Key) -> None:
        """Looks for keys that exist, by how their refusals differ."""
        made_up = (Key(f"DWAK{secrets.token_hex(8).upper()}", "x") for _ in itertools.count())
        tries, refusal = self._until_stopped(self.send(PROBER, key) for key in made_up)
        self._say(f"Response to probe {tries}: {refusal.message}")
        self._seen("enumeration", PROBER)
        until(
            "a valid key ID gets the same response",
            lambda: all(self.send(PROBER, real.guessed()) == refusal for _ in self._nodes),
        )
        self._say("A valid key ID gets the same response.")

    def fill(self, key: Key, objects: int) -> str:
        """Stores so many objects in a new bucket, and returns its name."""
        bucket = f"ledger-{self._tag}"
        for path in ("", *(f"/{number}" for number in range(objects))):
            until("the owner writes", lambda: self.send(HOME, key, "PUT", f"/{bucket}{path}").is_good)  # noqa: B023
        return bucket

    def destroy(self, user: str, own: Key, bucket: str, objects: int) -> None:
        """Has a second key made for the user, and deletes the bucket's objects with it from elsewhere."""
        stolen = self._new_key(user)
        self.works(THIEF, stolen)
        paths = itertools.cycle(f"/{bucket}/{number}" for number in range(objects))
        tries, refusal = self._until_stopped(self.send(THIEF, stolen, "DELETE", path) for path in paths)
        self._say(f"Response to delete {tries}: {refusal.message}")
        self._seen("new_network", THIEF)
        self._seen("mass_delete", THIEF)
        left = sum(self.send(HOME, own, "HEAD", f"/{bucket}/{number}").is_good for number in range(objects))
        self._say(f"The owner's first key still works. {left} of {objects} objects remain.")

    def _new_key(self, user: str) -> Key:
        made = self._dwctl("key", "create", user)
        return Key(made["id"], made["secret"])

    def _until_stopped(self, replies: Iterator[Reply], pause_seconds: float = PAUSE_SECONDS) -> tuple[int, Reply]:
        deadline = time.monotonic() + PATIENCE_SECONDS
        for number, reply in enumerate(replies, 1):
            if reply.is_lockout:
                return number, reply
            if time.monotonic() > deadline:
                break
            time.sleep(pause_seconds)
        sys.exit("the attack was not stopped")

    def _seen(self, detector: str, address: str) -> None:
        def recorded() -> bool:
            events = self._dwctl("security", "events", "--detector", detector)["events"]
            return any(event["address"] == address for event in events)

        until(f"the audit log has a {detector} event", recorded)
