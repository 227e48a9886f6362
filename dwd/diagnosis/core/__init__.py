"""What is known of a set-up, and the judgements on it. Facts go in and findings come out."""
