"""Declares cluster settings and resolves their values. `declaration` handles reads, and `proposal` handles changes."""
