"""The engine of alerts: it keeps their states in control, and sees that people are told."""
