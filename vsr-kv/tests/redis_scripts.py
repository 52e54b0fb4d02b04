"""Runs every script of redis_scripts.txt on vsr-kv and on Redis 7, and compares the replies and the keys afterwards.

Usage: redis_scripts.py <port of vsr-kv> <port of Redis>. Both servers are flushed. real_clients.sh starts them.
"""

import re
import socket
import sys
from pathlib import Path

# Redis adds the position of an error in front of it and behind it.
POSITION = re.compile(rb"(?<=^-ERR )user_script:\d+: | script: [0-9a-f]{40}, on @user_script:\d+\.$")


class Server:
    def __init__(self, port: str) -> None:
        self.file = socket.create_connection(("127.0.0.1", int(port)), timeout=30).makefile("rwb")

    def ask(self, *words: str) -> bytes:
        encoded = [word.encode() for word in words]
        self.file.write(b"*%d\r\n" % len(encoded) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in encoded))
        self.file.flush()
        return self.reply()

    def reply(self) -> bytes:
        line = self.file.readline().removesuffix(b"\r\n")
        if line.startswith(b"$") and line != b"$-1":
            return b"$" + self.file.read(int(line[1:]) + 2)[:-2]
        if line.startswith(b"*"):
            return b"[" + b", ".join(self.reply() for _ in range(int(line[1:]))) + b"]"
        return POSITION.sub(b"", line)

    def run(self, script: str) -> bytes:
        self.ask("FLUSHALL")
        self.ask("MSET", "k", "5", "text", "hello")
        reply = self.ask("EVAL", script, "2", "k", "new", "10", "two words")
        return reply + b" keys " + self.ask("MGET", "k", "new", "text")


def scripts() -> list[str]:
    lines = Path(__file__).with_suffix(".txt").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def main() -> int:
    ours, redis = Server(sys.argv[1]), Server(sys.argv[2])
    failures = 0
    for line in scripts():
        script = line.removeprefix("differs: ")
        got, wanted = ours.run(script), redis.run(script)
        if (got != wanted) != (script != line):
            failures += 1
            print(f"{line}\n  vsr-kv: {got!r}\n  Redis:  {wanted!r}")
    print(f"{len(scripts())} scripts compared with Redis: {failures} unexpected results")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
