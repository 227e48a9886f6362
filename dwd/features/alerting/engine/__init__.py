"""Stores the state of alerts in the control Raft group, and delivers their notifications."""
