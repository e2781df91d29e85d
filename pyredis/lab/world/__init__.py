"""The simulated world: virtual time, hosts, disks and the network."""
