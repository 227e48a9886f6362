"""Transfers snapshots of a state machine from one node to another."""
