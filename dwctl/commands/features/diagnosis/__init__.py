"""The commands that diagnose a cluster: doctor, why, top and debug."""
