"""dwctl security: shows detected attacks, and manages lockouts and the allow-list.

The `verbs` module registers these commands, together with the SIEM and scan commands.
"""
