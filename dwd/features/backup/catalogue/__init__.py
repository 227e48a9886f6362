"""Stores backup records in the control group: repositories, policies, runs, gaps and verification results."""
