"""Holds the table definitions as commented SQL.

`common.sql` applies to every Raft group, and each kind of group has one more file.
"""
