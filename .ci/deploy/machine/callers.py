"""Callers that repeat each request until it is answered, and write down what they have seen."""

import argparse
import itertools
import json
import select
import signal
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, TypeVar

CONNECT_TIMEOUT = 1
# A server answers within its deadline of 10 s.
ANSWER_TIMEOUT = 12
PATIENCE = 600

Item = TypeVar("Item")
Result = TypeVar("Result")


def parser() -> argparse.ArgumentParser:
    options = argparse.ArgumentParser()
    options.add_argument("action", choices=["prepare", "call", "repeat", "judge"])
    options.add_argument("--name", required=True, help="the prefix of all keys")
    options.add_argument("--gateways", required=True, type=lambda text: text.split(","))
    options.add_argument("--ca", required=True)
    options.add_argument("--may-forget-after", type=float)
    return options


class Caller:
    def __init__(self, options: argparse.Namespace, keeps_alive: bool = True) -> None:
        self.gateways = itertools.cycle(options.gateways)
        self.tls = ssl.create_default_context(cafile=options.ca)
        self.keeps_alive = keeps_alive
        self.connection: HTTPSConnection | None = None
        self.refusals: list[str] = []

    def ask(self, token: str, path: str, body: object = None, key: str = "") -> tuple[int, Any]:
        """Returns the status and the body of the first answer that is final. A request with a body is a POST."""
        headers = {"Authorization": f"Bearer {token}"}
        if body is not None:
            headers |= {"Content-Type": "application/json", "Idempotency-Key": key}

        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            try:
                status, answer = self.exchange(path, headers, body)
                if status < 500:
                    return status, answer
                self.refusals.append(f"{status} {answer['code']}")
            except (OSError, HTTPException) as error:
                self.refusals.append(type(error).__name__)

            self.disconnect()
            time.sleep(0.1)
        raise AssertionError(f"no answer to {path}: {self.refusals[-1]}")

    def exchange(self, path: str, headers: dict[str, str], body: object) -> tuple[int, Any]:
        connection = self.connect()
        if body is None:
            connection.request("GET", path, headers=headers)
        else:
            connection.request("POST", path, json.dumps(body).encode(), headers)

        response = connection.getresponse()
        answer = json.loads(response.read() or "null")
        if response.will_close or not self.keeps_alive:
            self.disconnect()
        return response.status, answer

    def connect(self) -> HTTPSConnection:
        # Like the usual connection pools, it notices when the server has closed an idle connection.
        if self.connection and select.select([self.connection.sock], [], [], 0)[0]:
            self.disconnect()

        if not self.connection:
            self.connection = HTTPSConnection(next(self.gateways), context=self.tls, timeout=CONNECT_TIMEOUT)
            self.connection.connect()
            self.connection.sock.settimeout(ANSWER_TIMEOUT)
        return self.connection

    def disconnect(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None


def call_until_stopped(name: str, callers: list[Caller], pause: float, task: Callable[[Caller, int], dict[str, Any]]) -> None:
    """Runs numbered tasks until SIGTERM, and records each that has ended."""
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda _signal, _frame: stop.set())
    numbers = itertools.count()

    def work(caller: Caller) -> None:
        with open(f"/var/{name}.jsonl", "a", buffering=1) as file:
            while not stop.wait(pause):
                caller.refusals = []
                began = time.time()
                record = task(caller, next(numbers))
                file.write(json.dumps(record | {"began": began, "ended": time.time(), "refusals": caller.refusals}) + "\n")

    with ThreadPoolExecutor(len(callers)) as pool:
        list(pool.map(work, callers))


def read_records(name: str) -> list[Any]:
    return [json.loads(line) for line in Path(f"/var/{name}.jsonl").read_text().splitlines()]


def for_each(options: argparse.Namespace, items: Iterable[Item], task: Callable[[Caller, Item], Result]) -> list[Result]:
    local = threading.local()
    with ThreadPoolExecutor(8, initializer=lambda: setattr(local, "caller", Caller(options))) as pool:
        return list(pool.map(lambda item: task(local.caller, item), items))


def figures(records: list[Any]) -> dict[str, Any]:
    """The longest pause is the longest time that one caller has waited for one task, with its retries."""
    seconds = max(record["ended"] for record in records) - min(record["began"] for record in records)
    return {
        "tasks": len(records),
        "per second": round(len(records) / seconds),
        "longest pause": round(max(record["ended"] - record["began"] for record in records), 2),
        "refusals": Counter(refusal for record in records for refusal in record["refusals"]),
    }
