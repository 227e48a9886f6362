"""Guessing an imported key's secret in the console is limited, and does not keep its owner out."""

from unittest.mock import AsyncMock, Mock

from dwd.api.console.user_site.sign_in import CHOSEN_FAILURES, UserSignIn
from dwd.base.errors import DwError
from tests.support.fakes.intrusion import Watched


async def test_strangers_do_not_use_up_the_owners_attempts():
    watched, services = Watched(), Mock()
    key = watched.key("ann")
    watched.send(key, "192.0.2.1")
    watched.passes(5)
    services.node.clock.monotonic = lambda: 0
    services.node.meta.view.iam_attributes = lambda *_: {"generation": "1"}
    services.credentials.find = AsyncMock(return_value=Mock(secret="right"))
    sign_in = UserSignIn(services, Mock(), watched.middleware)

    async def attempt(secret, address):
        try:
            await sign_in.authenticate_key(key, secret, address)
        except DwError as error:
            return error.code
        return "ok"

    for network in ("203.0.113", "192.0.2"):
        codes = [await attempt("wrong", f"{network}.{host}") for host in range(100, 200)]
        assert codes.count("console.wrong_key") == CHOSEN_FAILURES.burst
        assert await attempt("right", f"{network}.100") == "console.attempts"
        assert await attempt("right", "192.0.2.7") == "ok"
