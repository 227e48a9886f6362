"""Defines the bucket documents about the owner.

`owners` lists everybody who has owned the bucket, one name on each line, and the current owner last. Storing it changes
the owner. A bucket that still has its first owner has no such document.

`owner-grant` is `granted NAME` or `created NAME`, and says whether an operator gave the bucket to its owner. It names
the owner, because a region of release 1.5 changes the owner without it.
"""

from collections.abc import Iterable, Mapping

OWNERS, OWNER_GRANT = "owners", "owner-grant"


def encode_owner_grant(owner: str, *, granted: bool) -> bytes:
    return f"{'granted' if granted else 'created'} {owner}".encode()


def encode_owners(former: Iterable[str], owner: str) -> bytes:
    return "\n".join([*sorted(set(former) - {owner}), owner]).encode()


def decode_owner(document: bytes) -> str:
    return document.decode().rpartition("\n")[2]


def list_former_owners(documents: Mapping[str, bytes]) -> frozenset[str]:
    return frozenset(documents.get(OWNERS, b"").decode().splitlines()[:-1])
