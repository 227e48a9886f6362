"""Alerts: rules that are judged, their states, and the channels that tell people."""
