"""A real Vault in development mode on loopback, with the transit key `dwd` and a policy for it."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dwctl.dev.layout import free_ports
from tests.support.daemons.harness import Cluster, Ran, until
from tests.support.daemons.install import Node
from tests.support.s3.second_servers import program, running

POLICY = "".join(f'path "transit/{one}/dwd" {{ capabilities = ["update"] }}\n' for one in ("encrypt", "decrypt"))


class Vault:
    def __init__(self, root: Path) -> None:
        self.root, self.address = root, f"https://127.0.0.1:{free_ports(1)[0]}"
        self.environment = {
            "VAULT_ADDR": self.address,
            "VAULT_TOKEN": "root",
            "HOME": str(root),
            "CHECKPOINT_DISABLE": "1",
        }
        self.environment["VAULT_CACERT"] = str(root / "vault-ca.pem")

    def run(self, command: str, stdin: str = "") -> str:
        done = subprocess.run(
            [program("vault"), *command.split()],
            env=os.environ | self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def connect(self, node: Node | Cluster, name: str, secret: str, *more: str) -> Ran:
        (self.root / "secret").write_text(secret + "\r\n", encoding="utf-16")
        options = "--key=transit/dwd", f"--secret-file={self.root}/secret", f"--ca-file={self.root}/vault-ca.pem"
        return node.dwctl("keyring", "vault", name, self.address, *options, "--cache=5s", *more)


@contextmanager
def vault_server(root: Path) -> Iterator[Vault]:
    made = Vault(root)
    options = f"-dev-listen-address={made.address.removeprefix('https://')}", f"-dev-tls-cert-dir={root}"
    command = [program("vault"), "server", "-dev-tls", "-dev-root-token-id=root", "-dev-no-store-token", *options]
    with running(command, root / "vault.log", **made.environment):
        until("Vault answers", lambda: made.run("secrets enable transit"))
        made.run("write -f transit/keys/dwd")
        made.run("policy write dwd -", POLICY)
        yield made
