"""dwctl security: attacks that were seen, lockouts, the SIEM and the supply chain."""
