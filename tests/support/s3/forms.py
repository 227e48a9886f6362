"""Builds, signs and posts upload forms."""

import base64
import hmac
import json
from typing import Any

from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Answer, Gateway

FORM_TYPE = {"content-type": "multipart/form-data; boundary=XyZ"}


def form(fields: dict[str, str], content: bytes, *, filename: str = "a.txt", boundary: str = "XyZ") -> bytes:
    parts = [
        f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'.encode()
        for name, value in fields.items()
    ]
    head = f'--{boundary}\r\nContent-Disposition: form-data; name="file"; filename="{filename}"\r\n\r\n'
    return b"".join(parts) + head.encode() + content + f"\r\n--{boundary}--\r\n".encode()


def policy(*conditions: Any, expiration: str = "2100-01-01T00:00:00Z", **more: Any) -> str:
    text = json.dumps({"expiration": expiration, "conditions": list(conditions), **more})
    return base64.b64encode(text.encode()).decode()


HEAD = (
    "POST /bkt HTTP/1.1\r\nHost: s3\r\nContent-Type: multipart/form-data; boundary=XyZ\r\n"
    "Content-Length: {}\r\na: b\r\n\r\n"
)


def signed(fields: dict[str, str], *conditions: object, secret: str = SECRET_KEY) -> dict[str, str]:
    named = [*conditions, {"bucket": "bkt"}, *({name: value} for name, value in fields.items())]
    policy = base64.b64encode(json.dumps({"expiration": "2100-01-01T00:00:00Z", "conditions": named}).encode())
    signature = base64.b64encode(hmac.digest(secret.encode(), policy, "sha1")).decode()
    return {**fields, "AWSAccessKeyId": ACCESS_KEY, "policy": policy.decode(), "signature": signature}


async def post(s3: Gateway, fields: dict[str, str], content: bytes = b"content", *, header: str = "a: b") -> Answer:
    body = form(fields, content)
    await s3.send(HEAD.format(len(body)).replace("a: b", header).encode() + body)
    return await s3.receive()
