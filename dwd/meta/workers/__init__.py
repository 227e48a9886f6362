"""Background workers for membership, liveness, deletion and housekeeping of the Raft groups that this node leads."""
