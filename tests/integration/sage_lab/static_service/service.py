"""A service that starts Serve's proxies on the address in its first argument."""

import sys

from ray import serve


@serve.deployment(ray_actor_options={"num_cpus": 0})
def greet(_request):
    return "hello"


serve.start(http_options={"host": sys.argv[1]})
serve.run(greet.bind())
