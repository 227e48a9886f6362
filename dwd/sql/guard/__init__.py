"""Decides whether a statement may run (`check`), and whether it looks like an injection (`watch`).

It runs in the query worker. See docs/design/sql-guard.md.
"""
