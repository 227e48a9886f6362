"""Names the entries that file systems, file servers and desktops create in a directory that is otherwise empty."""

SYSTEM_ENTRIES = frozenset(
    {
        "lost+found",
        ".zfs",
        ".snapshot",
        ".snapshots",
        "aquota.user",
        "aquota.group",
        "@eaDir",
        "#recycle",
        "#snapshot",
        "@Recycle",
        "@Recently-Snapshot",
        ".DS_Store",
        ".Trashes",
        ".fseventsd",
        ".Spotlight-V100",
        "System Volume Information",
        "$RECYCLE.BIN",
    }
)
