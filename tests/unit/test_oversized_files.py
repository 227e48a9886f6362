"""Files past a limit are refused before they are parsed whole. Each is read under caps on memory and time."""

import importlib
import json
import resource
import subprocess
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from dwd.base.cluster_file.reader import read_files
from dwd.base.errors import DwError
from dwd.base.units import MIB

MEMORY_BYTES_MAX, PROCESSOR_SECONDS_MAX = 150 * MIB, 15
"""What reading a file may add to a process that has imported its reader."""
CLUSTER = "dwd.base.cluster_file.reader", "read_files([path])"
LIFECYCLE = "dwctl.commands.objects.bucket_documents", "build_documents('', '', {'lifecycle': str(path)})"
SETTINGS = "dwd.node.config.load", "load(path, {})"
EXPORT = "dwctl.migration.minio_export", "read_iam(path)"
DUMP = "dwd.features.vulnerabilities.database_builder", "_read_dump(path, 0)"
IGNORES = "dwd.features.vulnerabilities.inputs", "load_ignore_file(path, 0)"
SCAN_INPUT = "dwd.features.vulnerabilities.inputs", "read_input_file(path)"
PLAN = "dwctl.plans", "read_approved_plan(str(path))"
ARTIFACT = "dwd.features.upgrade.slots.artefact", "Artefact.open(path, {}).__enter__()"
PROFILE = "dwd.base.aws_profile", "_parse_section(path.read_text(), 'default')"
ENTRY = "dwd.features.apply.entries", "find_format(dict).validate(json.loads(path.read_text()))"

Writer = Callable[[Path], object]


def repeat(start: str, piece: str, count: int, end: str = "") -> Writer:
    return lambda path: path.write_text(start + piece * count + end)


def pack(name: str, write: Writer, method: int = zipfile.ZIP_DEFLATED) -> Writer:
    def write_archive(path: Path) -> None:
        write(member := path.with_name("member"))
        with zipfile.ZipFile(path, "w", method, compresslevel=1) as archive:
            archive.write(member, name)

    return write_archive


def write_many_members(path: Path) -> None:
    with zipfile.ZipFile(path, "w") as archive:
        for number in range(30_000):
            archive.writestr(str(number), b"")


def write_folder_of_aliases(path: Path) -> None:
    path.mkdir()
    for number in range(50):
        repeat(f"buckets:\n  b{number}:\n    a: &a [{'0,' * 1000}]\n    b: [", "*a,", 1_000, "]")(
            path / f"{number}.yaml"
        )


ALIASES = f"a: &a [{'0,' * 1000}]\nRules: ["
FILES: dict[str, tuple[tuple[str, str], Writer, str]] = {
    "cluster file": (CLUSTER, repeat("buckets: [", "0,", 8_000_000, "]"), "limit of 3,000,000 values"),
    "cluster file of brackets": (CLUSTER, repeat("buckets: ", "[", 16_000_000), "maximum nesting depth"),
    "cluster file of empty lines": (CLUSTER, repeat("a: b: c", "\n", 16_000_000), "invalid YAML"),
    "folder of cluster files": (CLUSTER, write_folder_of_aliases, "exceeds 3,000,000 values"),
    "entry on the node": (ENTRY, repeat('{"lifecycle": {"Rules": [', "0,", 500_000, "0]}}"), "100,000 values"),
    "lifecycle": (LIFECYCLE, repeat('{"Rules": [', "0,", 500_000, "0]}"), "limit of 100,000 values"),
    "lifecycle with escapes": (LIFECYCLE, repeat('["\\ud83d\\ude00",', "{},", 2_000_000, "0]"), "invalid YAML"),
    "lifecycle of faults": (LIFECYCLE, repeat('{"Rules": [', "{},", 99_000, "0]}"), "values are invalid"),
    "lifecycle of aliases": (LIFECYCLE, repeat(ALIASES, "*a,", 2_000, "]"), "aliases expand"),
    "settings": (SETTINGS, repeat("device = [", "0,", 500_000, "]"), "more than 20,000 values"),
    "settings of faults": (SETTINGS, repeat("device = [", "{},", 19_000, "]"), "device"),
    "settings with a long key": (SETTINGS, repeat("", 'a."b".', 150_000, "c = 1"), "nesting is too deep"),
    "ignore file": (IGNORES, repeat("", "a.", 4_000_000, "c = 1"), "nesting is too deep"),
    "scan report": (SCAN_INPUT, repeat("[", "{},", 5_000_000, "0]"), "lines or values"),
    "plan": (PLAN, repeat("[", "{},", 5_000_000, "0]"), "nor a plan file"),
    "AWS profile": (PROFILE, repeat("[default]\n", "x\n", 500_000), "AWS profile"),
    "MinIO export": (EXPORT, pack("users.json", repeat("[", "{},", 10_000_000, "0]")), "3,000,000 values"),
    "MinIO export in bzip2": (EXPORT, pack("users.json", repeat("", " ", 9), zipfile.ZIP_BZIP2), "another method"),
    "JSON advisory": (DUMP, pack("a.json", repeat('{"affected": [', "0,", 2_000_000, "0]}")), "size limit"),
    "YAML advisory": (DUMP, pack("a.yaml", repeat("", "- 0\n", 1_000_000)), "200,000 values"),
    "advisory of aliases": (DUMP, pack("a.yaml", repeat(ALIASES, "*a,", 50_000, "]")), "200,000 values"),
    "upgrade artifact": (ARTIFACT, write_many_members, "list of files is larger"),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", FILES)
def test_oversized_file_is_refused_in_bounded_memory_and_time(kind: str, tmp_path: Path) -> None:
    (module, call), write, message = FILES[kind]
    write(path := tmp_path / "file")
    command = [sys.executable, "-m", __spec__.name, module, call, str(path)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, cwd=Path(__file__).parents[2])
    assert result.returncode == 0, result.stderr[-2_000:]
    assert message in result.stdout


@pytest.mark.slow
def test_largest_files_that_users_bring_are_read(tmp_path: Path) -> None:
    from dwctl.commands.objects.bucket_documents import build_documents  # noqa: PLC0415 - the capped process needs none

    tags = [{"Key": f"key{number}", "Value": "value"} for number in range(10)]
    rule = {"Status": "Enabled", "Filter": {"And": {"Prefix": "logs/", "Tags": tags}}, "Expiration": {"Days": 30}}
    rules = {"Rules": [{"ID": f"rule{number}", **rule} for number in range(1_000)]}
    (path := tmp_path / "file.json").write_text(json.dumps(rules, indent=4), encoding="utf-16")
    assert build_documents("", "", {"lifecycle": str(path)})["lifecycle"].count("<Rule>") == 1_000
    path.write_text(
        "buckets:\n" + "".join(f"  bucket{number}:\n    versioning: enabled\n" for number in range(100_000))
    )
    assert len(read_files([path]).sections["buckets"]) == 100_000


def read_under_caps(module: str, call: str, path: str) -> None:
    """Evaluates `call` in the module, and prints the error that refuses the file."""
    names = vars(importlib.import_module(module))
    address_bytes = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize() + MEMORY_BYTES_MAX
    resource.setrlimit(resource.RLIMIT_AS, (address_bytes, address_bytes))
    resource.setrlimit(resource.RLIMIT_CPU, (PROCESSOR_SECONDS_MAX, PROCESSOR_SECONDS_MAX))
    try:
        eval(call, names | {"path": Path(path)})
    except DwError as error:
        sys.stdout.write(error.message[:2_000])


if __name__ == "__main__":
    read_under_caps(*sys.argv[1:])
