"""The lab: a deterministic simulator that runs pyredis on virtual time, networks and disks."""
