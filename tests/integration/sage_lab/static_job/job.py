"""Log in to Redis and PostgreSQL from a task, with the addresses that the lab gives an application."""

import subprocess
import sys

import ray

LOG_IN = 'redis-cli -u "$(echo "$REDIS_URL" | sed s,//,//default,)" ping && psql -w "$POSTGRESQL_URL" -l >/dev/null'


@ray.remote
def log_in():
    return subprocess.check_output(["sh", "-c", LOG_IN], text=True)


sys.stdout.write(ray.get(log_in.remote()))
