"""Keeps the audit log for years, by archiving it in locked objects (segments) and storing its Merkle roots externally.

The worker in `archiver` writes the segments. `full_log`, `exports` and `proofs` read them. `anchors` stores the roots.
"""
