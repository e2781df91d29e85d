"""celery with its settings for Sentinel: tasks that were queued before a failover run after it."""

import os
import signal
import subprocess
import sys
import time

from celery import Celery

URL = ";".join(f"sentinel://127.0.0.1:{port}" for port in os.environ["MEMBER_PORTS"].split())
app = Celery("celery_failover", broker=URL, backend=URL)
# By default redis-py tries a dead Sentinel for many seconds, before it asks the next one.
OPTIONS = {"master_name": "mymaster", "sentinel_kwargs": {"retry": None}}
app.conf.broker_transport_options = app.conf.result_backend_transport_options = OPTIONS
app.conf.broker_connection_retry_on_startup = True
# By default Celery gives up after 0.6 s, which is shorter than any failover, also one by Sentinel.
app.conf.task_publish_retry_policy = {"max_retries": 20, "interval_max": 0.5}
app.conf.result_backend_always_retry = True


@app.task
def double(x):
    return 2 * x


def wait_for_acknowledgments():
    """Wait until the worker holds no task.

    A worker that loses its broker while it holds one can exit, also under Redis' own Sentinel.
    """
    deadline = time.monotonic() + 30
    while app.backend.client.hlen("unacked"):
        assert time.monotonic() < deadline, "the worker does not acknowledge its task"
        time.sleep(0.01)


def main():
    worker = subprocess.Popen(
        [sys.executable, *"-m celery -A celery_failover worker --pool solo -l CRITICAL".split()],
        cwd=os.path.dirname(os.path.abspath(__file__)),
    )
    try:
        assert double.delay(1).get(timeout=30) == 2
        wait_for_acknowledgments()
        worker.send_signal(signal.SIGSTOP)
        # The worker's pending BRPOP takes one task, which would be lost with its connection.
        double.delay(0)
        results = [double.delay(n) for n in range(20)]
        os.kill(int(os.environ["LEADER_PID"]), signal.SIGKILL)
        worker.send_signal(signal.SIGCONT)
        results += [double.delay(n) for n in range(20, 40)]
        assert [each.get(timeout=30) for each in results] == [2 * n for n in range(40)]
    finally:
        worker.kill()
        worker.wait(10)
    print("20 tasks from before a kill of the leader, and 20 from after it, have their results")


if __name__ == "__main__":
    main()
