"""The tables as commented SQL: `common.sql` for every group, and one file for each kind of group."""
