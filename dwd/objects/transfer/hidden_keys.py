"""Finds the objects that MinIO serves but never lists: a key `a/b` while `a` is an object or a delete marker.

No S3 call shows them or their versions. MinIO's admin call `inspect-data` returns the files that match a pattern, and
each key is a directory with a file xl.meta. The patterns match only below listed keys, so most answers are empty.

    answer:  1 | key (32) | a ZIP archive, encrypted with AES-GCM and a nonce of zeros
"""

import asyncio
import io
import re
import zipfile
from collections.abc import Iterator, Sequence
from itertools import accumulate, groupby

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.errors import Corrupt, DwError
from dwd.base.formats.sio import NONCE_BYTES, decrypt_stream
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.s3client.core.requests import Request
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.transfer.histories import read_next_keys
from dwd.runtime.concurrency import for_each_concurrent

HIDDEN = "MinIO hides it below another object, so it cannot be copied; rename it there"
SEARCHES_AT_ONCE = 4
_KEY_END, _FORMAT_FILE, _META_FILE = 33, ".minio.sys/format.json", "/xl.meta"


async def find_hidden_keys(remote: HttpVersions, page: Sequence[str], *, after: str) -> dict[str, str] | None:
    """Returns the hidden keys below a page of listed keys, each with its reason, or None if MinIO refuses to search."""
    hidden: dict[str, str] = {}
    listed, refusals = set(page), list[DwError]()

    async def search(pattern: str) -> None:
        query = (("volume", remote.bucket.name), ("file", f"{pattern}/*/**{_META_FILE}"))
        request = Request(method="GET", key="minio/admin/v3/inspect-data", query=query, slow=True)
        try:
            answer = None if refusals else await remote.bucket.executor.without_bucket().ask(request)
            keys = await asyncio.to_thread(_read_keys, answer.document, remote.bucket.name) if answer else ()
        except (DwError, InvalidTag, ValueError, zipfile.BadZipFile) as error:
            if isinstance(error, DwError) and is_outage(error):
                raise
            if isinstance(error, DwError) and not error.retryable and not isinstance(error, Corrupt):
                refusals.append(error)
            else:
                hidden[f"{pattern}/"] = f"cannot search for the objects that MinIO hides there: {error}"
            return
        for key in keys:
            folders = accumulate(key.split("/")[:-1], lambda folder, name: f"{folder}/{name}")
            above = next(filter(listed.__contains__, folders), "")
            # A key is listed after all if it is in another erasure set than the object above it.
            if above and key not in await read_next_keys(remote, prefix=above, after=key[:-1]):
                hidden[key] = HIDDEN

    if remote.is_minio and (keys := sorted(key for key in page if not key.endswith("/"))):
        await for_each_concurrent(list(plan_patterns(keys, (after, page[-1]))), search, at_once=SEARCHES_AT_ONCE)
    return None if refusals else hidden


def plan_patterns(keys: Sequence[str], edges: tuple[str, str]) -> Iterator[str]:
    """Yields few patterns that together match the sorted keys.

    Each matches keys of one depth, under a prefix that has no deeper key and does not extend past the page's `edges`.
    """
    first, last = keys[0], keys[-1]
    shared = next((first[:index] for index, letter in enumerate(first) if letter != last[index]), first)
    escaped = re.sub(r"[\\*?\[]", r"\\\g<0>", shared).replace("\\*", "[*]")
    if len(keys) == 1:
        yield escaped
    elif len({key.count("/") for key in keys}) == 1 and not any(edge.startswith(shared) for edge in edges):
        yield f"{escaped}*" + "/*" * (keys[0].count("/") - shared.count("/"))
    else:
        for _, group in groupby(keys, lambda key: key[: len(shared) + 1]):
            yield from plan_patterns(list(group), edges)


def _read_keys(answer: bytes, bucket: str) -> set[str]:
    """Returns the keys whose files are in the answer. Each drive has a folder there, with its format file."""
    archive = decrypt_stream(AESGCM(answer[1:_KEY_END]), bytes(NONCE_BYTES), answer[_KEY_END:])
    names = zipfile.ZipFile(io.BytesIO(archive)).namelist()
    folders = [f"{name.removesuffix(_FORMAT_FILE)}{bucket}/" for name in names if name.endswith(_FORMAT_FILE)]
    paths = (name.removeprefix(folder) for folder in folders for name in names if name.startswith(folder))
    return {re.sub("__XLDIR__$", "/", path.removesuffix(_META_FILE)) for path in paths}
