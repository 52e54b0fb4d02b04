"""Delivers and orders one pen after another with the generated client, until the file `stop` exists."""

import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeVar

import httpx
from orders_client import AuthenticatedClient
from orders_client.api.order import order_start
from orders_client.api.product import product_add
from orders_client.models import Delivery, Order
from orders_client.types import Response

Answer = TypeVar("Answer")


def confirm(send: Callable[[], Response[Answer]]) -> None:
    """Repeats a request while its outcome is unknown."""
    while True:
        try:
            response = send()
            if response.status_code == 200:
                return
            if response.status_code not in (502, 503, 504):
                sys.exit(f"the request was refused: {response}")
        except httpx.TimeoutException:
            pass

        print("Will retry", flush=True)
        time.sleep(0.1)


def main() -> None:
    token = Path("secrets/staff.token").read_text().strip()
    client = AuthenticatedClient(sys.argv[1], token=token, timeout=httpx.Timeout(1))
    deliver = partial(product_add.sync_detailed, client=client, key="pen", body=Delivery(count=1, cents=250))
    order = partial(order_start.sync_detailed, client=client, body=Order(customer="ada", product="pen", count=1))

    number = 0
    while not Path("stop").exists():
        confirm(partial(deliver, idempotency_key=f"pen-{number}"))
        confirm(partial(order, key=str(number)))
        print("confirmed", flush=True)
        number += 1


main()
