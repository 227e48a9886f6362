"""Finds code that reads a file or standard input without `dwd.base.user_files`."""

import ast
from collections.abc import Iterable, Iterator

ALLOWED = {
    "the reader itself": "dwd/base/user_files.py dwd/net/http/tls.py",
    "a program that stands alone": "dwd/base/formats/audit/verifier.py",
    "answers and keys at a terminal": "dwctl/output.py",
    "objects, archives and signed files, which are streamed as bytes": """
        dwctl/commands/features/compliance/evidence.py:verify dwctl/commands/objects/bucket_rules.py:_read_file_start
        dwctl/commands/objects/object_.py:put dwctl/copying/ dwd/features/backup/repository/targets/directory.py
        dwd/features/upgrade/slots/artefact.py dwd/features/vulnerabilities/database_builder.py:_iter_record_files
        dwd/features/vulnerabilities/inputs.py:_query_offline_database
    """,
    "files of the kernel, of Kubernetes or of the package": """
        dwctl/commands/features/audit/exports.py dwctl/manual.py dwd/api/admin/rpc/status.py
        dwd/base/requirements.py dwd/features/diagnosis/installation.py dwd/features/drills/scratch/
        dwd/features/upgrade/kubernetes/api.py dwd/node/processes/build.py dwd/runtime/
    """,
    "files that dwd or dwctl wrote for itself": """
        dwctl/cmdline/values.py dwctl/dev/ dwctl/probe.py dwd/blocks/devices/ dwd/features/backup/wiring.py
        dwd/features/compliance/enforcement/checks/crypto.py dwd/features/drills/scenarios/corruption.py
        dwd/node/upgrade/images.py dwd/features/upgrade/slots/examiner.py
        dwd/features/upgrade/slots/installer.py dwd/features/upgrade/slots/link.py
        dwd/features/upgrade/slots/release_directory.py:hold_flock
        dwd/features/upgrade/slots/release_directory.py:read_origin
        dwd/net/pki/identity.py dwd/node/data_dir/starts.py dwd/node/setup/initialise.py
        dwd/node/blocks/known_devices.py dwd/node/blocks/device_inspection.py:_find_mount dwd/node/later_changes/
        dwd/node/metadata_copy/key_shares.py:write_shares
        dwd/node/setup/join.py dwd/node/setup/pod.py dwd/node/setup/quickstart.py dwd/raft/snapshots/ dwd/testing/
    """,
}
"""The folders, modules and functions that may, by their reason."""
_PLACES = tuple(place for places in ALLOWED.values() for place in places.split())


def own_readers(name: str, nodes: Iterable[ast.AST]) -> Iterator[str]:
    """Yields a line for each breach. `nodes` are those of a module, each before its children."""
    if name.startswith(_PLACES):
        return
    exempt: set[ast.AST] = set()
    for node in nodes:
        if isinstance(node, ast.FunctionDef) and f"{name}:{node.name}" in _PLACES:
            exempt.update(ast.walk(node))
        elif isinstance(node, ast.Await):  # no file is read so
            exempt.add(node.value)
        elif isinstance(node, ast.Call | ast.Attribute) and node not in exempt and _reads(node):
            yield f"{name}:{node.lineno}: reads a file itself: use dwd.base.user_files, or see tools/file_readers.py"


def _reads(node: ast.AST) -> bool:
    match node:
        case ast.Attribute(value=ast.Attribute(attr="stdin"), attr="read" | "readline" | "readlines" | "buffer"):
            return True
        case ast.Attribute(attr="O_RDONLY" | "load_cert_chain" | "FileText" | "FileBinaryRead"):
            return True
        case ast.Call(func=ast.Attribute(attr="read_text"), args=[] | [ast.Constant()]):
            return True
        case ast.Call(func=ast.Attribute(attr="read_bytes"), args=[]):
            return True
        case ast.Call(func=ast.Name(id="open"), args=[_, *rest]) | ast.Call(func=ast.Attribute(attr="open"), args=rest):
            modes = [*rest[:1], *(one.value for one in node.keywords if one.arg == "mode")]
            return not modes or str(getattr(modes[0], "value", "")).startswith("r")
        case _:
            return False
