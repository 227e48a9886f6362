"""Stores the state of alerts in the control group, and delivers their notifications."""
