"""Decides whether a statement may run (`check`), and whether it looks like an injection (`watch`).

It runs in the query worker; the daemon uses only `tokens`. See docs/design/sql.md.
"""
