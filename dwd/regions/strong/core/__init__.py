"""The rules of the Paxos proposer and of strong-bucket configs, without I/O."""
