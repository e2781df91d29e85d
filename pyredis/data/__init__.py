"""What a server stores, from single values to databases. See README.md."""
