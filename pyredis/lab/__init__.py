"""The simulator: virtual time, networks and disks, faults and checks."""
