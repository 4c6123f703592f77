"""Celery with the Redis protocol as broker and result backend."""

import os

from celery import Celery, chord
from celery.contrib.testing.worker import start_worker

from checks import check, equal, main

app = Celery("client", broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"] + "/1")


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def flaky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    return task.request.retries


@check
def tasks_retries_chords_and_control():
    with start_worker(app, perform_ping_check=False):
        equal(total.delay([1, 2]).get(timeout=60), 3)
        equal(flaky.delay().get(timeout=60), 2)
        equal(chord(total.s([n, n]) for n in range(50))(total.s()).get(timeout=60), 2450)
        equal(len(app.control.ping(timeout=30, limit=1)), 1)


main("Celery")
