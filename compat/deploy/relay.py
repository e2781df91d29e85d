"""The program in the client pod, through which ``kubectl.py`` sends commands to the servers.

It runs in the image of the servers, so it can import only the product.
"""

import ast
import os
import sys

from pyredis.protocol.client.blocking import Client, ClientError, Target, TransportError

REPLY_S = 3


def serve() -> None:
    """Read lines of ``(host, port, command)``, and print ``(error, reply)`` for each."""
    login = Target(password=os.environ["REDISCLI_AUTH"], tls=True, ca_file="/tls/ca.crt")
    clients: dict[str, Client] = {}
    for line in sys.stdin:
        host, port, command = ast.literal_eval(line)
        try:
            if host not in clients:
                clients[host] = Client(login._replace(host=host, port=port), REPLY_S)
            print(("", clients[host].call(*command)), flush=True)
        except ClientError as error:
            if isinstance(error, TransportError) and host in clients:
                clients.pop(host).close()
            print((str(error), None), flush=True)
