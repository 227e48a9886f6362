"""The SetAside service, and its client."""
