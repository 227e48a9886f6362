"""What a release is signed for, and when a node gives a release up. No I/O."""
