"""Forms for the rules and tags of a bucket."""
