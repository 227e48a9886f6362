"""The values of the audit trail and their bytes, which the daemon and the offline verifier share."""
