"""`dwctl why THING`: explains a resource's status, what it waits for, and what an operator can do.

A call enters in `find`. Each kind of resource has its own module.
"""
