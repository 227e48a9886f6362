"""Asks all nodes what they run and what their own scans found."""
