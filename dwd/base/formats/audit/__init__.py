"""The audit log's data types and their encodings, which the daemon and the offline verifier share."""
