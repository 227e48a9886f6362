"""Builds S3 requests, and reads their errors."""

import base64
import hashlib
from collections.abc import Callable
from typing import Any

import pytest

from dwd.base.errors import DwError
from dwd.base.work import Work, run_to_completion
from dwd.objects.encryption import Encryption, EncryptionMode
from tests.support.fakes.gateway import Answer, Gateway
from tests.support.s3.documents import text


def told(answer: Answer) -> tuple[int, str]:
    return answer.status, text(answer, "Code")


async def begun(running: Gateway, key: str = "k") -> str:
    return text(await running.call("POST", f"/bkt/{key}?uploads"), "UploadId")


KEY = bytes(range(32))
SSE = "x-amz-server-side-encryption"
MINE = {
    f"{SSE}-customer-algorithm": "AES256",
    f"{SSE}-customer-key": base64.b64encode(KEY).decode(),
    f"{SSE}-customer-key-md5": base64.b64encode(hashlib.md5(KEY).digest()).decode(),
}


def named(name: str) -> Encryption:
    return Encryption(mode=EncryptionMode.NAMED_KEY, named_key=name)


def read(how: Callable[[bytes], Work[Any]], data: bytes) -> Any:
    return run_to_completion(how(data))


def code_of(call: Any, *arguments: Any) -> str:
    with pytest.raises(DwError) as caught:
        call(*arguments)
    return caught.value.code
