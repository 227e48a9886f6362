"""Background workers for membership, liveness, deletion and housekeeping. They act on groups that this node leads."""
