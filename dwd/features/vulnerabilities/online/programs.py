"""Runs pip-audit to query OSV, and runs pip from the same environment to find yanked releases.

Neither installs or builds anything, so no code of a package runs.
"""

import asyncio
import os
import shutil
import ssl
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import zip_longest
from pathlib import Path

from packaging.utils import canonicalize_name

from dwd.base.errors import Corrupt, Unavailable
from dwd.base.units import KIB, MIB, join_first_few
from dwd.base.user_files import read_keys
from dwd.features.vulnerabilities.core.external import ExternalModel, Word, parse_document
from dwd.features.vulnerabilities.core.reports import YANKED
from dwd.features.vulnerabilities.core.values import Advisory, Component, VersionRange, sanitize_text
from dwd.features.vulnerabilities.core.versions import parse_comparable_version
from dwd.net.http.egress_config import get_egress_config
from dwd.runtime.processes import wait_for_exit

RUN_SECONDS = 600.0
OUTPUT_BYTES_MAX = 16 * MIB


class _Vulnerability(ExternalModel):
    id: Word
    aliases: tuple[Word, ...] = ()
    description: str = ""
    fix_versions: tuple[Word, ...] = ()


class _Dependency(ExternalModel):
    name: str
    vulns: tuple[_Vulnerability, ...] | None = None
    """The package's vulnerabilities, or None if pip-audit skipped the package."""


class _Audit(ExternalModel):
    dependencies: tuple[_Dependency, ...]


class _Named(ExternalModel):
    name: str


class _Release(ExternalModel):
    metadata: _Named
    is_yanked: bool


class _Installation(ExternalModel):
    install: tuple[_Release, ...]


def locate_program(pip_audit: str) -> Path:
    """Resolves a path, or a program name on the PATH. Raises Unavailable."""
    if (path := shutil.which(pip_audit)) is None:
        raise Unavailable("advisories.no_program", f"{pip_audit} is not installed")
    return Path(path).resolve()


async def run_pip_audit(program: Path, packages: Sequence[Component], osv_url: str) -> list[Advisory]:
    """Runs pip-audit, and returns unrated advisories for the given versions. Raises Unavailable, Corrupt."""
    advisories = []
    options = ("--vulnerability-service", "osv", "--osv-url", f"{osv_url.rstrip('/')}/query", "--format", "json")
    for batch in _split_batches(packages):
        words = (str(program), *options, "--no-deps", "--disable-pip", "--strict", "--progress-spinner", "off")
        text = await _run((*words, "--cache-dir", "cache"), batch, fine={0, 1})
        audit = await asyncio.to_thread(parse_document, _Audit, text, "the report")
        reported = {
            canonicalize_name(entry.name): entry.vulns for entry in audit.dependencies if entry.vulns is not None
        }
        _require_complete_report(batch, reported)
        advisories += [
            _build_advisory(entry, package) for package in batch for entry in reported[canonicalize_name(package.name)]
        ]
    return advisories


async def find_yanked_releases(program: Path, packages: Sequence[Component]) -> list[Advisory]:
    """Returns an advisory for each release that was yanked from pip's configured index.

    Raises Corrupt if pip's report is invalid. Raises Unavailable if pip fails, as it does when a release was deleted
    from the index.
    """
    advisories = []
    options = ("--dry-run", "--no-deps", "--ignore-installed", "--only-binary", ":all:", "--report", "-", "--quiet")
    for batch in _split_batches(packages):
        words = (str(program.with_name("python")), "-m", "pip", "install", *options, "--disable-pip-version-check")
        text = await _run((*words, "--no-input", "--retries", "1"), batch, fine={0})
        report = await asyncio.to_thread(parse_document, _Installation, text, "the report")
        reported = {canonicalize_name(package.metadata.name): package.is_yanked for package in report.install}
        _require_complete_report(batch, reported)
        advisories += [
            _build_yanked_advisory(package) for package in batch if reported[canonicalize_name(package.name)]
        ]
    return advisories


def _split_batches(packages: Iterable[Component]) -> list[list[Component]]:
    """Splits the packages into batches, because both programs accept only one version of a package per run."""
    versions: dict[str, list[Component]] = defaultdict(list)
    for package in packages:
        versions[package.name].append(package)
    return [list(filter(None, batch)) for batch in zip_longest(*versions.values())]


def _require_complete_report(batch: Iterable[Component], answered: Iterable[str]) -> None:
    if lacking := sorted({package.name for package in batch}.difference(answered)):
        raise Corrupt("advisories.malformed", f"the report does not cover {join_first_few(lacking)}")


def _build_advisory(reported: _Vulnerability, package: Component) -> Advisory:
    subject = package.subject
    version = parse_comparable_version(package.version, subject)
    later = (
        fix
        for fix in reported.fix_versions
        if (parsed := parse_comparable_version(fix, subject)) and version and parsed > version
    )
    fix = next(later, "")
    span = (
        VersionRange(first=package.version, fixed=fix)
        if fix
        else VersionRange(first=package.version, last=package.version)
    )
    return Advisory(
        id=reported.id,
        subject=subject,
        aliases=reported.aliases,
        summary=sanitize_text(reported.description),
        spans=(span,),
    )


def _build_yanked_advisory(package: Component) -> Advisory:
    return Advisory(
        id=f"{YANKED}{package.name}-{package.version}",
        subject=package.subject,
        summary="This release was yanked from the package index",
        versions=(package.version,),
    )


def _build_environment(folder: Path) -> dict[str, str]:
    """Returns an environment in which pip and pip-audit follow `[egress]`. May write a CA bundle to the folder."""
    config = get_egress_config()
    environment = config.build_program_environment(os.environ)
    if config.authority:
        for name in ("REQUESTS_CA_BUNDLE", "PIP_CERT"):  # each replaces the trusted CAs
            trusted, bundle = environment.get(name) or ssl.get_default_verify_paths().cafile, folder / f"{name}.pem"
            bundle.write_bytes(config.authority + b"\n" + (read_keys(trusted) if trusted else b""))
            environment[name] = str(bundle)
    return environment


async def _run(words: Sequence[str], packages: Iterable[Component], *, fine: set[int]) -> bytes:
    """Runs the command `words` on a requirements file that pins `packages`, and returns its stdout.

    `fine` holds the exit codes that mean success. The command runs in a new folder, and is killed on cancellation.
    """
    try:
        with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
            pins = Path(folder, "pins.txt")
            await asyncio.to_thread(
                pins.write_text, "".join(f"{package.name}=={package.version}\n" for package in packages)
            )
            environment = await asyncio.to_thread(_build_environment, Path(folder))
            # The event loop's subprocess API would fork the daemon while gRPC threads are running.
            child = subprocess.Popen(  # noqa: ASYNC220, S603 - the operator names the program, and no shell reads words
                [*words, "--requirement", pins.name],
                cwd=folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
            )
            try:
                async with asyncio.timeout(RUN_SECONDS):
                    code = await wait_for_exit(child)
            finally:
                child.kill()
                await wait_for_exit(child)
            out.seek(0)
            err.seek(max(0, err.tell() - KIB))
            text, complaint = out.read(OUTPUT_BYTES_MAX), err.read(KIB).decode(errors="replace")
    except TimeoutError:
        raise Unavailable("advisories.unreachable", f"the program did not finish within {RUN_SECONDS:g} s") from None
    except OSError as error:
        raise Unavailable("advisories.no_program", f"cannot run the program: {error.strerror}") from None
    if code not in fine or not text:
        raise Unavailable(
            "advisories.unreachable", _extract_cause(complaint) or f"the program exited with status {code}"
        )
    return text


def _extract_cause(stderr: str) -> str:
    """Returns the last line of stderr. For a traceback it returns only the error type, as the text may quote a URL."""
    last = stderr.strip().rpartition("\n")[2]
    kind = last.partition(":")[0]
    return sanitize_text(kind.rpartition(".")[2] if kind.endswith("Error") else last)
