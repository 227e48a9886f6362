"""The format of cluster files, which dwctl and the nodes share."""
