"""Shows and follows runs of runbooks, which are multi-step operating procedures that the cluster executes.

The script steps of a run are executed on the operator's machine.
"""
