"""Retains the audit log for years, in locked segments with external anchors.

The worker in `archiver` writes segments. Reads enter at `full_log`, `exports` and `proofs`.
"""
