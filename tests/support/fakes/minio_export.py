"""Small archives in the form of MinIO's exports."""

import json
import zipfile
from pathlib import Path

IAM = {
    "users": {"ann": {"secretKey": "s3cr3t-s3cr3t", "status": "enabled"}},
    "user_mappings": {"ann": {"policy": "a, b"}},
    **dict.fromkeys(("svcaccts", "groups", "policies", "group_mappings")),
}


def archive(path: Path, files: dict[str, object], *, folder: str = "iam-assets", encoding: str = "utf-8") -> Path:
    with zipfile.ZipFile(path, "w") as packed:
        for name, content in files.items():
            packed.writestr(f"{folder}/{name}.json", json.dumps(content).encode(encoding))
        packed.writestr("__MACOSX/._users.json", b"\x00\x05\x16\x07\xff")
    return path
