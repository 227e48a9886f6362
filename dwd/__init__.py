"""dwd: the storage daemon of a cluster. docs/architecture.md describes its packages."""
