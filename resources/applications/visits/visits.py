"""A Ray job whose tasks record visits in a Redis set, and retry while Redis is away."""

import os
import time

import ray
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

VISITS, VISIT_SECONDS = 80, 0.25


def connect() -> redis.Redis:
    return redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=2, retry=Retry(ConstantBackoff(1), 60))


@ray.remote
def visit(key: str, number: int) -> None:
    time.sleep(VISIT_SECONDS)
    with connect() as store:
        store.sadd(key, number)


ray.init()
ray.get([visit.remote("visits", number) for number in range(VISITS)])
print(f"{connect().scard('visits')} visits")
