"""Enforces frameworks of compliance at the doors, tests that it does, and keeps the history of each check."""
