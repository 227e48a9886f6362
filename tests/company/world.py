"""Runs what the companies share: a directory, and two clusters that are upgraded, joined and failed over."""

import os
from contextlib import ExitStack

from dwctl.dev.layout import free_ports
from tests.company.client import RefusedError, dwctl, share_connection
from tests.support import child_processes
from tests.support.daemons.directories import BASE, LOOKUP, LOOKUP_WORD, group, person, person_dn, run_slapd
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node

ENTRIES = f"dn: ou=other,{BASE}\nobjectClass: organizationalUnit\nou: other\n\n"


class Region:
    """A cluster of one node, which runs the tree in `source`, or else this one."""

    def __init__(self, root, name, source):
        self.name, self.node, self._running = name, Node(root / name, name, source=source), ExitStack()
        self.context, self.endpoint = self.node.env["DWCTL_CLUSTER"], f"127.0.0.1:{free_ports(1)[0]}"
        self.node.configure("[console]\nusers = true\n[gateway]\nworkers = 0\n")
        settings = self.node.config.read_text().replace("[listen]\n", f'[listen]\nregions = "{self.endpoint}"\n')
        self.node.config.write_text(settings)
        self.node.init()

    def start(self):
        daemon = self._running.enter_context(self.node.daemon())
        self.node.wait_ready(daemon)
        self._running.enter_context(share_connection(self.context))

    def stop(self):
        self._running.close()

    def dwctl(self, *words):
        return dwctl(self.context, *words)


class World:
    """Starts with `eu` on the release in `former`. With `stays`, both regions keep that release all year."""

    def __init__(self, stack, root, former, *, stays):
        root.mkdir()
        self.root, self.stays, self.is_old = root, stays, True
        entries = ENTRIES + person("boss") + group("board", person_dn("boss"))
        self.slapd = stack.enter_context(run_slapd(root / "slapd", entries))
        self.eu, self.us = Region(root, "eu", former), Region(root, "us", former if stays else None)
        os.environ.update(self.eu.node.env | child_processes.daemon_environment() | {"GRPC_VERBOSITY": "NONE"})
        for region in (self.eu, self.us):
            stack.callback(region.stop)
        self._open(self.eu)
        self.serving, self.is_joined = [self.eu], False
        (root / "lookup").write_text(LOOKUP_WORD)
        account = f"--bind-dn={LOOKUP}", f"--password-file={root / 'lookup'}"
        self.eu.dwctl("ldap", "set", f"--server={self.slapd.url}", *account, f"--user-base={BASE}", "--sync-every=1s")
        self.eu.dwctl("user", "create", "terraform")
        self.eu.dwctl("user", "set", "terraform", "--iam-api")
        key = self.eu.dwctl("key", "create", "terraform")
        self.iam_key = key["id"], key["secret"]

    def upgrade(self):
        """Upgrades `eu` and finalizes that. Returns the plan as text."""
        if self.stays:
            return ""
        self.eu.stop()
        self.eu.node.source, self.is_old = None, False
        self.eu.start()
        plan = until(
            "the upgrade can be finalized", lambda: self.eu.node.dwctl("upgrade", "finalize", "--dry-run").good()
        )
        self.eu.dwctl("upgrade", "finalize", "--yes")
        return plan.out

    def invite(self):
        self._open(self.us)
        self.eu.dwctl("region", "init", "eu", f"--endpoint={self.eu.endpoint}", "--yes")
        (self.root / "invitation").write_text(self.eu.dwctl("region", "invite", "us")["token"])

    def join(self, merged):
        """Tries to join `us` with these names declared the same. Returns the refusal, or an empty string."""
        options = [f"--token-file={self.root / 'invitation'}", f"--endpoint={self.us.endpoint}", "--yes"]
        try:
            self.us.dwctl("region", "join", *options, *(f"--merge=user/{name}" for name in merged))
        except RefusedError as error:
            if "federation.namesakes" not in str(error):
                raise
            return str(error)
        self.serving, self.is_joined = [self.eu, self.us], True
        return ""

    def replicate(self):
        for region in self.serving:
            region.dwctl("geo", "sync", "--wait", "--timeout=2m")

    def fail_over(self):
        self.eu.stop()
        self.serving = [self.us]
        self.us.dwctl("failover", "region", "eu", "--unplanned", "--to=us", "--force", "--yes")

    def fail_back(self):
        self.eu.start()
        self.us.dwctl("wait", "region/eu=active", "--timeout=3m")
        self.us.dwctl("failover", "back", "eu", "--yes")
        self.serving = [self.eu, self.us]

    def _open(self, region):
        region.start()
        region.dwctl(
            "settings", "set", "security.monitor=off", "--yes"
        )  # so many ended keys would lock the address out
