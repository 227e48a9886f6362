"""Makes a shard a Paxos acceptor for the keys of strong buckets. `dwd.regions.strong` is the proposer."""
