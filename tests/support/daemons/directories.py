"""Real directory servers for tests: OpenLDAP's slapd, and Samba as a domain controller."""

import os
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import NAMESPACE_X500, uuid5

import pytest

from dwctl.dev.layout import free_ports
from tests.support.daemons.harness import until
from tests.support.s3.certificate import self_signed

BASE = "dc=corp,dc=test"
LOOKUP, LOOKUP_WORD = f"cn=dwd,{BASE}", "Lookup-Xyzzy-1"
WORD = "Plugh &+=%ä 7"
"""Every person's password. It needs escaping in a URL."""
READ_ALL = "access to * by users read by * auth"
_CONFIG = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
allow bind_anon_dn
TLSCertificateFile {root}/server.pem
TLSCertificateKeyFile {root}/server.key
database mdb
maxsize 2000000000
dbnosync
suffix {base}
rootdn cn=root,{base}
rootpw root
directory {root}
index objectClass,uid,entryUUID,member,uniqueMember,memberUid eq
sortvals member
{extra}
overlay ppolicy
"""


def find_program(name: str) -> str:
    pytest.importorskip("ldap", reason="run `make ldap`")
    return shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") or pytest.skip(f"{name} is not installed")


def person_dn(name: str) -> str:
    return f"uid={name},{BASE}"


def group_dn(name: str) -> str:
    return f"cn={name},{BASE}"


def user_of(name: str) -> str:
    """Returns the dwd user of a person that a server was started with."""
    return f"ldap-{uuid5(NAMESPACE_X500, name)}"


def person(name: str, *, fixed_id: bool = True) -> str:
    uuid = f"entryUUID: {uuid5(NAMESPACE_X500, name)}\nmodifyTimestamp: 20200101000000Z\n" if fixed_id else ""
    classes = "objectClass: account\nobjectClass: shadowAccount\n"
    return f"dn: {person_dn(name)}\n{classes}uid: {name}\nuserPassword: {WORD}\n{uuid}\n"


def group(name: str, *members: str) -> str:
    lines = "".join(f"member: {dn}\n" for dn in members)
    return f"dn: {group_dn(name)}\nobjectClass: groupOfNames\ncn: {name}\n{lines}\n"


def is_listening(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port), timeout=5):
        return True


class Slapd:
    """It accepts an empty password as an anonymous bind, as Active Directory does."""

    def __init__(self, root: Path, entries: str) -> None:
        root.mkdir(parents=True, exist_ok=True)
        self.root, self._ports, self.process = root, free_ports(2), None
        self.url, self.tls_url = f"ldap://127.0.0.1:{self._ports[0]}", f"ldaps://127.0.0.1:{self._ports[1]}"
        self.authority, _ = self_signed(root)
        top = f"dn: {BASE}\nobjectClass: domain\ndc: corp\n\n"
        lookup = (
            f"dn: {LOOKUP}\nobjectClass: inetOrgPerson\ncn: dwd\nsn: dwd\nuid: dwd\nuserPassword: {LOOKUP_WORD}\n\n"
        )
        command = [find_program("slapadd"), "-q", "-f", self._configure(READ_ALL)]
        subprocess.run(command, input=(top + lookup + entries).encode(), check=True)

    def restart(self, extra: str = READ_ALL) -> None:
        self.stop()
        urls = f"{self.url} {self.tls_url} {self.url.replace('.1:', '.2:')}"
        self.process = subprocess.Popen([find_program("slapd"), "-d0", "-f", self._configure(extra), "-h", urls])
        until("slapd listens", lambda: all(map(is_listening, self._ports)))

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def apply(self, ldif: str) -> None:
        command = [find_program("ldapadd"), "-xM", "-H", self.url, "-D", f"cn=root,{BASE}", "-w", "root"]
        subprocess.run(command, input=ldif.encode(), check=True, stdout=subprocess.DEVNULL)

    def modify(self, dn: str, verb: str, attribute: str, value: str) -> None:
        self.apply(f"dn: {dn}\nchangetype: modify\n{verb}: {attribute}\n{attribute}: {value}\n")

    def set_disabled(self, name: str, disabled: bool = True) -> None:
        self.modify(person_dn(name), "add" if disabled else "delete", "pwdAccountLockedTime", "000001010000Z")

    def _configure(self, extra: str) -> Path:
        (path := self.root / "slapd.conf").write_text(_CONFIG.format(root=self.root, base=BASE, extra=extra))
        return path


@contextmanager
def run_slapd(root: Path, entries: str) -> Iterator[Slapd]:
    server = Slapd(root, entries)
    try:
        server.restart()
        yield server
    finally:
        server.stop()


_ADMIN_WORD = "Admin word 1"


class Samba:
    def __init__(self, root: Path) -> None:
        root.mkdir()
        self.config = root / "etc" / "smb.conf"
        self.authority, key = self_signed(root)
        key.chmod(0o600)
        (root / "etc").mkdir()
        self.config.touch()
        options = {"tls certfile": self.authority, "tls keyfile": key, "tls cafile": self.authority}
        options |= {"pid directory": root, "ncalrpc dir": root / "rpc", "log file": root / "log"}
        options |= {"interfaces": "lo", "bind interfaces only": "yes", "winbindd socket directory": root / "winbind"}
        options |= {"vfs objects": "dfs_samba4 acl_xattr xattr_tdb"}
        self.options = [f"--option={name}={value}" for name, value in options.items()]
        names = ("--realm=CORP.TEST", "--domain=CORP", "--host-name=dc1", "--host-ip=127.0.0.1", "--dns-backend=NONE")
        self.tool("domain", "provision", f"--targetdir={root}", f"--adminpass={_ADMIN_WORD}", *names, *self.options)

    def tool(self, *arguments: str) -> str:
        command = [find_program("samba-tool"), *arguments, "-s", self.config]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr[-2000:]
        return done.stdout

    def ask(self, program: str, *arguments: str, ldif: str = "") -> str:
        """Runs a program such as ldapsearch as the domain's administrator."""
        login = ("-xH", "ldap://127.0.0.1", "-ZZ", "-D", "Administrator@corp.test", "-w", _ADMIN_WORD)
        done = subprocess.run(
            [find_program(program), *login, *arguments],
            input=ldif,
            env={"LDAPTLS_REQCERT": "never"},
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr[-2000:]
        return done.stdout

    def is_in_token(self, group: str, person: str) -> bool:
        """Returns whether Windows would give the person the rights of the group. Both are DNs."""

        def read(dn: str, attribute: str) -> list[str]:
            return re.findall(r":: (\S+)", self.ask("ldapsearch", "-LLL", "-s", "base", "-b", dn, attribute))

        return read(group, "objectSid")[0] in read(person, "tokenGroups")


@contextmanager
def run_samba(root: Path) -> Iterator[Samba]:
    """Needs a network namespace of its own, because its ports are fixed."""
    samba = Samba(root)
    command = [find_program("samba"), "-i", "-M", "single", "-s", samba.config, "--option=server services=ldap"]
    with subprocess.Popen([*command, *samba.options], stdin=subprocess.PIPE) as process:
        try:
            until("Samba listens", lambda: is_listening(636))
            yield samba
        finally:
            process.kill()
