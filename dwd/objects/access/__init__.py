"""Access control for buckets and objects: policies, ACLs and ownership. It does no I/O. Calls enter at `decide`."""
