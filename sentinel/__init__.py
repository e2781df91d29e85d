"""Sentinel: monitors primaries and their replicas, and promotes a replica when a primary fails."""
