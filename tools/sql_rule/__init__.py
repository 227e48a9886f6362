"""The rule that no SQL of ours is built from values. `python -m tools.sql_rule` prints each breach."""
