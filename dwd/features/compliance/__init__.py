"""Helps a cluster meet compliance frameworks such as HIPAA and PCI-DSS.

`classification` assigns data classes, `enforcement` enforces a framework's controls, and `reports` serves auditors.
Requests are checked in `enforcement.enforcer`. Each of the three packages has an `api` package for operators' calls.
"""
