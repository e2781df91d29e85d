"""Celery with Redis as broker and result backend: tasks are queued, run, and their results read."""

import os

from celery import Celery
from celery.contrib.testing.worker import start_worker

port, prefix = os.environ["REDIS_PORT"], os.environ["KEY_PREFIX"]
url = f"redis://127.0.0.1:{port}"
os.environ["C_FORCE_ROOT"] = "1"
app = Celery("shop", broker=url, backend=url)
app.conf.broker_transport_options = {"global_keyprefix": prefix}
app.conf.result_backend_transport_options = {"global_keyprefix": prefix}


@app.task
def send_email(address, items):
    return {"sent": address, "items": len(items)}


with start_worker(app, perform_ping_check=False):
    for number in range(40):
        result = send_email.delay(f"user{number}@example.org", [7, 42])
        assert result.get(timeout=30)["items"] == 2
