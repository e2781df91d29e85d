"""What a server stores, from single values up to databases. In reading order:

structures/   the data structures, one in each module
codec/        the building blocks of the RDB format: lengths, strings, LZF, listpacks
datatypes/    one record for each type: how to save, load, copy and measure its values
keyspace/     databases, expiry, and the effects of a write
"""
