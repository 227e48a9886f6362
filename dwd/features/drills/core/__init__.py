"""Defines the specs and reports of drills, and decides whether a drill passed."""
