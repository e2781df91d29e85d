"""The interface of testcontainers' Redis module, on a server process instead of a container.

image.py      turns an image, a command, variables and volumes into the server's arguments
process.py    the running server, with the methods of a container of the Docker SDK
container.py  ``RedisContainer`` and ``AsyncRedisContainer``

It is a process of ``pyredis.local``, since a container shares neither clock nor mocks with a test.
"""
