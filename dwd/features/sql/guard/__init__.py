"""Decides whether a statement may run (`check`), and whether it looks like SQL injection (`watch`).

This package runs in the query worker. The daemon imports only its module `tokens`. See docs/sql.md#design.
"""
