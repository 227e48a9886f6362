"""Keeps the audit trail for years and hands it out: sealed segments, anchors, exports and proofs."""
