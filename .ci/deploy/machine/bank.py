"""Customers of the example `tenants`, and the judge that compares what they were told with their balances."""

import json
import random
from collections import Counter
from pathlib import Path
from typing import Any

from callers import Caller, call_until_stopped, figures, for_each, parser, read_records

ACCOUNTS = 8
DEPOSIT = 10_000_000


class Bank:
    def __init__(self) -> None:
        options = parser()
        options.add_argument("--tokens", required=True, type=Path)
        options.add_argument("--tenants", required=True, type=lambda text: text.split(","))
        options.add_argument("--callers", type=int, default=6)
        options.add_argument("--pause", type=float, default=0.1)
        options.add_argument("--within", action="store_true", help="pay within each tenant, instead of between them")
        self.options = options.parse_args()

        self.name: str = self.options.name
        self.accounts = [f"{tenant}/{self.name}.{number}" for tenant in self.options.tenants for number in range(ACCOUNTS)]
        self.tokens = {file.name: file.read_text().strip() for file in self.options.tokens.iterdir()}

    def ask(self, caller: Caller, route: str, key: str, body: object = None, request: str = "once") -> tuple[int, Any]:
        kind = "cashier" if route == "account/deposit" else "token"
        return caller.ask(self.tokens[f"{tenant_of(key)}.{kind}"], f"/{route}?key={key}", body, request)

    def prepare(self) -> None:
        caller = Caller(self.options)
        for account in self.accounts:
            for route, body in [("account/open", {}), ("account/deposit", {"cents": DEPOSIT})]:
                status, answer = self.ask(caller, route, account, body, route)
                assert status == 200, (account, answer)

    def call(self) -> None:
        callers = [Caller(self.options) for _ in range(self.options.callers)]
        call_until_stopped(self.name, callers, self.options.pause, self.pay_new)

    def pay_new(self, caller: Caller, number: int) -> dict[str, Any]:
        chance = random.Random(number)
        payer = chance.choice(self.accounts)
        payees = [other for other in self.accounts if other != payer and (tenant_of(other) == tenant_of(payer)) == self.options.within]

        payment = {"number": number, "from": payer, "to": chance.choice(payees), "cents": chance.randint(1, 100)}
        self.pay(caller, payment)
        return payment

    def pay(self, caller: Caller, payment: Any) -> None:
        body = {"to": payment["to"], "cents": payment["cents"]}
        if self.options.within:
            status, answer = self.ask(caller, "account/pay", payment["from"], body, str(payment["number"]))
        else:
            status = 202
            while status == 202:
                status, answer = self.ask(caller, "transfer/start", f"{payment['from']}/{payment['number']}&wait=5", body)
        assert status == 200, (payment, status, answer)

    def judge(self) -> None:
        payments = read_records(self.name)
        self.check_balances(payments)

        # Every customer asks again, as one would after an outage.
        for_each(self.options, payments, self.pay)
        self.check_balances(payments)
        print(json.dumps(figures(payments)))

    def check_balances(self, payments: list[Any]) -> None:
        expected = Counter(dict.fromkeys(self.accounts, DEPOSIT))
        for payment in payments:
            expected[payment["from"]] -= payment["cents"]
            expected[payment["to"]] += payment["cents"]

        caller = Caller(self.options)
        errors = {account: self.ask(caller, "account/balance", account)[1] - cents for account, cents in expected.items()}
        assert not any(errors.values()), f"the balances are wrong by {errors}"


def tenant_of(key: str) -> str:
    return key.split("/")[0]


if __name__ == "__main__":
    bank = Bank()
    getattr(bank, bank.options.action)()
