"""RQ over the Redis protocol, with a forking worker."""

import os
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, Worker

from checks import check, equal, main


@check
def jobs_dependencies_failures_and_schedules():
    queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))
    first = queue.enqueue("math.factorial", 5)
    second = queue.enqueue("math.factorial", 6, depends_on=first)
    failing = queue.enqueue("math.factorial", -1, retry=Retry(max=1))
    later = queue.enqueue_in(timedelta(hours=1), "math.factorial", 1)
    Worker([queue], connection=queue.connection).work(burst=True, logging_level="CRITICAL")
    equal([first.return_value(), second.return_value()], [120, 720])
    equal(queue.failed_job_registry.get_job_ids(), [failing.id])
    equal(queue.scheduled_job_registry.get_job_ids(), [later.id])


main("RQ")
