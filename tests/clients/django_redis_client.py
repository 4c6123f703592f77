"""Django's cache through django-redis."""

import os

from django.conf import settings
from django.core.cache import cache

from checks import check, equal, main

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": os.environ["REDIS_URL"]}})


@check
def values_counters_and_expiry():
    cache.set("cart", {"items": 3}, timeout=600)
    equal([cache.add("cart", 1), cache.get("cart"), cache.ttl("cart") > 0], [False, {"items": 3}, True])
    cache.set_many({f"page:{n}": n for n in range(500)})
    equal(cache.incr("page:7", 3), 10)
    equal(cache.delete_pattern("page:*"), 500)
    cache.clear()
    equal(cache.keys("*"), [])


@check
def locks():
    with cache.lock("report", timeout=60):
        equal(cache.lock("report").acquire(blocking=False), False)
    equal(cache.lock("report").acquire(blocking=False), True)


main("django-redis")
