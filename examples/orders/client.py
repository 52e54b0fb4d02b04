"""Places an order and awaits its result. README.md shows how the package `orders_client` is generated."""

import os
import sys
import uuid

from orders_client import AuthenticatedClient
from orders_client.api.order import order_result, order_start
from orders_client.models import Accepted, Order, Receipt, WorkflowStatus

client = AuthenticatedClient(sys.argv[1], token=os.environ.get("TOKEN", "unused"))
key = f"ada/{uuid.uuid4()}"
started = order_start.sync(client=client, key=key, body=Order(customer="ada", product="pen", count=2))
if not isinstance(started, Accepted):
    sys.exit(f"the order was not confirmed: {started}")
while isinstance(result := order_result.sync(client=client, key=key), WorkflowStatus):
    print(f"still {result.status}")
if not isinstance(result, Receipt):
    sys.exit(f"there is no receipt: {result}")
print(f"shipped {result.count} of {result.product} for {result.cents} cents")
