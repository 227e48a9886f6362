"""What an upgrade is, and every decision in it. Sans-IO."""
