"""The values of the audit log and their encodings, which the daemon and the offline verifier share."""
