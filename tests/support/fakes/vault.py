"""A local server that plays Vault's transit engine, without encrypting anything."""

import json
from pathlib import Path

from tests.support.fakes.vendors import Call, Reply, Vendor, _Handler


class _HandlerWithGet(_Handler):
    def do_GET(self) -> None:  # noqa: N802 - the base class looks it up by this name
        del self.headers["Content-Length"]
        self.headers["Content-Length"] = "0"
        self.do_POST()


class Vault(Vendor):
    """Source: Vault's HTTP API. It takes one token, which lasts ten minutes."""

    key = "token-of-the-vault"
    is_renewable = True

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        super().__init__(tls)
        self._server.RequestHandlerClass = _HandlerWithGet

    def answer(self, call: Call) -> Reply:
        if call.headers["x-vault-token"] != self.key or self.revoked:
            return 403, {"errors": ["permission denied"]}
        text = "".join(json.loads(call.body or "{}").values())
        facts = {"ciphertext": text, "plaintext": text, "ttl": 200, "creation_ttl": 600, "renewable": self.is_renewable}
        return 200, {"data": facts, "auth": {"lease_duration": 600}}
