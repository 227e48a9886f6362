"""`dwctl why THING`: explains a resource's status, what it waits for, and what an operator can do.

The entry point is `find.explain`. Each kind of resource has its own module.
"""
