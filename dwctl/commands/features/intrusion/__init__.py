"""dwctl security: detected attacks, lockouts and the allow-list. `verbs` also adds the SIEM and scan commands."""
