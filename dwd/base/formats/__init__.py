"""File formats that the daemon, dwctl and the offline verifiers share."""
