"""Formats the paths, tags, inline policies and versions of users, roles and policies."""

lazy from dwd.pb.admin.v1 import admin_pb2


def list_details(details: admin_pb2.IamDetails) -> list[tuple[str, str]]:
    """Returns a label and a text for each detail that is set."""
    versions = [f"{details.default_version or 'v1'} (default)", *sorted(details.versions)] if details.versions else []
    texts = {
        "inline": ", ".join(sorted(details.inline_policies)),
        "versions": ", ".join(versions),
        "path": details.path,
        "tags": ", ".join(f"{key}={value}" for key, value in sorted(details.tags.items())),
        "about": " ".join(details.description.split()),
    }
    return [(label, text) for label, text in texts.items() if text]
