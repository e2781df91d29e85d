"""rq: jobs are queued and run, and their results read. rq has no setting for a key prefix."""

import operator
import os

from redis import Redis
from rq import Queue, SimpleWorker

connection = Redis(port=int(os.environ["REDIS_PORT"]))
queue = Queue(connection=connection)
jobs = [queue.enqueue(operator.mul, number, 2) for number in range(25)]
SimpleWorker([queue], connection=connection).work(burst=True, logging_level="ERROR")
assert [job.return_value() for job in jobs] == list(range(0, 50, 2))
