"""Customers of the order service, and the judge that compares what they were told with the provider's books."""

import json
import time
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from callers import Caller, call_until_stopped, figures, for_each, parser, read_records

# A desk needs an approval, which the clerk refuses. So it is charged and refunded.
PRICES = {"pen": 250, "desk": 40_000}
# Its orders fail before their first step. A rewind does not create those again, so they ask when their customers return.
NEVER_STOCKED = "lamp"


class Shop:
    def __init__(self) -> None:
        options = parser()
        options.add_argument("--token", required=True, type=Path)
        options.add_argument("--provider", required=True)
        options.add_argument("--never-stocked", action="store_true", help="also order a product that the shop lacks")
        self.options = options.parse_args()
        self.name: str = self.options.name
        self.token = self.options.token.read_text().strip()

    def prepare(self) -> None:
        for product, cents in PRICES.items():
            delivery = {"count": 1_000_000, "cents": cents}
            status, answer = Caller(self.options).ask(self.token, f"/product/add?key={self.name}.{product}", delivery, "delivery")
            assert status == 200, answer

    def call(self) -> None:
        callers = [Caller(self.options, keeps_alive=number % 2 == 0) for number in range(4)]
        call_until_stopped(self.name, callers, 0.1, self.place_new)

    def place_new(self, caller: Caller, number: int) -> dict[str, Any]:
        order = {"key": f"{self.name}.{number}", "product": self.product_of(number)}
        self.place(caller, order)
        return order

    def product_of(self, number: int) -> str:
        if self.options.never_stocked and number % 10 == 4:
            return NEVER_STOCKED
        return "desk" if number % 10 == 9 else "pen"

    def place(self, caller: Caller, order: Any) -> None:
        body = {"customer": "ada", "product": f"{self.name}.{order['product']}", "count": 1}
        status, answer = caller.ask(self.token, f"/order/start?key={order['key']}", body, "start")
        assert status < 300, (order, answer)

        if order["product"] == "desk":
            status, answer = caller.ask(self.token, f"/order/signal?key={order['key']}", False, "verdict")
            if status == 404:
                # A restore between the two requests has taken the order.
                return self.place(caller, order)
            assert status < 300 or answer["code"] == "workflow-ended", (order, answer)

    def repeat(self) -> None:
        print(json.dumps({"forgotten": self.place_again(read_records(self.name))}))

    def judge(self) -> None:
        orders = read_records(self.name)
        forgotten = self.place_again(orders)
        for_each(self.options, orders, self.check_result)

        self.check_books([order for order in orders if order["product"] != NEVER_STOCKED])
        self.check_stock(orders)
        print(json.dumps(figures(orders) | {"forgotten": forgotten}))

    def place_again(self, orders: list[Any]) -> int:
        """Every customer asks again, as one would after an outage. Returns how many orders the group had forgotten."""
        forgotten = self.check_forgotten(orders)
        for_each(self.options, orders, self.place)
        return forgotten

    def read_books(self) -> dict[str, Any]:
        with urlopen(self.options.provider) as response:
            return {key: entry for key, entry in json.load(response).items() if key.startswith(f"{self.name}.")}

    def check_forgotten(self, orders: list[Any]) -> int:
        """Returns how many acknowledged orders the group does not know."""
        statuses = for_each(self.options, orders, lambda caller, order: caller.ask(self.token, f"/order/status?key={order['key']}")[0])
        forgotten = [order for order, status in zip(orders, statuses, strict=True) if status != 200]

        books = self.read_books()
        for order in forgotten:
            assert order["key"] not in books, f"the provider has heard of an order that the group has lost: {order}"
            assert order["ended"] > self.options.may_forget_after, f"the group has lost an acknowledged order: {order}"
        return len(forgotten)

    def check_result(self, caller: Caller, order: Any) -> None:
        deadline = time.monotonic() + 120
        status = 202
        while status == 202 and time.monotonic() < deadline:
            status, answer = caller.ask(self.token, f"/order/result?key={order['key']}&wait=5")

        if order["product"] == "pen":
            assert status == 200 and answer["cents"] == PRICES["pen"], f"{order} has not shipped: {status} {answer}"
        else:
            assert status == 409 and answer["code"] == "failed", f"{order} was not refused: {status} {answer}"

    def check_books(self, orders: list[Any]) -> None:
        books = self.read_books()
        assert books.keys() == {order["key"] for order in orders}, "the provider and the customers know different orders"

        for order in orders:
            entry = books[order["key"]]
            seen = {path: list(entry[path].values()) for path in ["charges", "shipments", "refunds"] if path in entry}
            once = [PRICES[order["product"]]]
            expected = {"charges": once, "shipments" if order["product"] == "pen" else "refunds": once}
            assert seen == expected, f"the provider's books are wrong for {order['key']}: {entry}"

    def check_stock(self, orders: list[Any]) -> None:
        shipped = {"pen": sum(order["product"] == "pen" for order in orders), "desk": 0}
        for product, count in shipped.items():
            _status, answer = Caller(self.options).ask(self.token, f"/product/state?key={self.name}.{product}")
            expected = {"cents": PRICES[product], "stocked": 1_000_000, "taken": count}
            assert answer["state"] == expected, f"the stock of {product} should be {expected}: {answer}"


if __name__ == "__main__":
    shop = Shop()
    getattr(shop, shop.options.action)()
