"""Recovers a group that has lost its quorum for good: rebuilds it from a survivor, and locks out the old members."""
