"""The services of alerts and of their channels."""
