"""Lists, dry-runs, applies and reverts the migrations of Raft groups. They run when an upgrade is finalized."""
