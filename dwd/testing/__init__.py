"""Fake I/O interfaces that fail, slow down or record, for tests and drills. No other package imports this one.

It holds no tests, and nothing that a production daemon needs. Tests use the fakes directly. `daemon` is the command
that runs a whole node (`dwd.node`) on them.
"""
