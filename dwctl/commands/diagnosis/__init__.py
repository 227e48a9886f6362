"""The verbs that look into a cluster: doctor, top and debug."""
