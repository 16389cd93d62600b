"""A Ray Serve application: GET /price?item=3 answers {"item": 3, "price": 42}."""

import logging

from ray import serve
from ray.serve.metrics import Counter
from starlette.requests import Request

UNIT_PRICE = 14
logger = logging.getLogger("ray.serve")


@serve.deployment
class Prices:
    """Quotes the price of an item."""

    def __init__(self) -> None:
        self._quotes = Counter("shop_quotes", description="Prices quoted")
        logger.info("price list loaded")

    async def __call__(self, request: Request) -> dict[str, int]:
        item = int(request.query_params["item"])
        self._quotes.inc()
        return {"item": item, "price": item * UNIT_PRICE}


app = Prices.bind()
