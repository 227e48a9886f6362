"""Translates the command line of `minio server` into that of `dwd server`.

Source: MinIO's cmd/main.go and cmd/server-main.go.
"""

from collections.abc import Iterable
from typing import Any

from typer.core import TyperCommand

_IDLE_FLAGS = {"anonymous", "compat", "no-compat", "log-compress"}
_IDLE_OPTIONS = {
    *("listeners", "shutdown-timeout", "idle-timeout", "read-header-timeout", "dns-cache-ttl", "memlimit"),
    *("conn-user-timeout", "conn-read-deadline", "conn-write-deadline", "max-idle-conns-per-host"),
    *("send-buf-size", "recv-buf-size", "crossdomain-xml", "log-dir", "log-size", "log-prefix"),
}
_SHORT = {"S": "certs-dir", "C": "config-dir", "h": "help"}


class MinioCommand(TyperCommand):
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        return super().parse_args(ctx, translate_options(args))


def translate_options(arguments: Iterable[str]) -> list[str]:
    """Accepts Go's spellings, such as `-address` and `--quiet=true`, and drops the options that only tune MinIO."""
    words, translated, certificates = iter(arguments), list[str](), []
    for word in words:
        name, has_value, value = word.lstrip("-").partition("=")
        name = _SHORT.get(name, name)
        if word == "--":
            translated += (word, *words)
        elif not word.startswith("-"):
            translated.append(word)
        elif name in {"quiet", "json"}:
            translated += [] if value.lower() in {"0", "f", "false"} else [f"--{name}"]
        elif name == "config-dir":  # it has the certificates, unless --certs-dir names others
            certificates = [f"--certs-dir={value or next(words, '')}/certs"]
        elif name in _IDLE_OPTIONS:
            _ = has_value or next(words, "")
        elif name not in _IDLE_FLAGS:
            translated.append(f"--{name}{has_value}{value}")
    return [*certificates, *translated]
