#!/usr/bin/env python3
"""Fails if the published crates no longer offer everything that released.txt lists."""

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path

from listing import SPLIT_OFF, Crate, Fact, Json, broken

HERE = Path(__file__).resolve().parent
RELEASED = HERE / "released.txt"
PACKAGES = ["vsr-core", "vsr-replica", "vsr-actor", "vsr-gateway", "vsr-server", "vsr-test"]
# Hidden items are no promise, but a hidden variant or a hidden required method still breaks users.
# Released items that users do not need are hidden only without `promised_api`, so they stay a promise.
RUSTDOC_FLAGS = ["-Zunstable-options", "--output-format=json", "--document-hidden-items", "-Dwarnings", "--cfg=promised_api"]
# Every new rule needs a switch that turns it off in tests, so these two enums grow.
EXEMPT = ("vsr_core::Mutation has exactly", "vsr_test::disk::StorageMutation has exactly")


def facts_of(workspace: Path) -> set[Fact]:
    def cargo(*arguments: str) -> str:
        environment = os.environ | {"RUSTDOC": str(HERE / "rustdoc"), "RUSTDOCFLAGS": " ".join(RUSTDOC_FLAGS)}
        # The macros are documented only for their warnings.
        environment["API_CRATES"] = " ".join([*PACKAGES, "vsr-macros"]).replace("-", "_")
        command = ["cargo", *arguments, "--no-deps", "--locked", "--all-features", "--quiet"]
        return subprocess.check_output(command, cwd=workspace, env=environment, text=True)

    # The same selection as the lints of CI, so that no dependency is checked again.
    cargo("doc", "--workspace", "--lib")
    metadata = json.loads(cargo("metadata", "--format-version=1"))

    def document_of(name: str) -> Json:
        return json.loads(Path(metadata["target_directory"], "doc", f"{name}.json").read_text())

    names = {package["name"].replace("-", "_") for package in metadata["packages"]}
    facts: set[Fact] = set()
    for package in metadata["packages"]:
        if package["name"] in PACKAGES:
            name = package["name"].replace("-", "_")
            document = document_of(name)
            try:
                crate = Crate(document)
                # The workspace of an earlier release may not have the part yet.
                for part in names & {part for part, whole in SPLIT_OFF.items() if whole == name}:
                    crate.follow(document_of(part))
                facts |= crate.facts()
            except (KeyError, TypeError, ValueError) as error:
                version = document["format_version"]
                sys.exit(f"cannot read rustdoc's JSON format {version} for {name}: {error!r}. Update listing.py")
            facts |= {Fact(f"{name} has the feature {feature}") for feature in package["features"]}
    return facts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workspace", nargs="?", type=Path, default=HERE.parent.parent, help="default: this one")
    parser.add_argument("--list", action="store_true", help="print the workspace's API instead of checking it")
    arguments = parser.parse_args()
    current = facts_of(arguments.workspace)
    if arguments.list:
        print("\n".join(sorted(map(str, current))))
        return 0
    released = [Fact.parse(line) for line in RELEASED.read_text().splitlines() if not line.startswith(EXEMPT)]
    breaks = broken(released, current)
    for fact in breaks:
        print(f"no longer true: {fact}")
    if breaks:
        print(f"{len(breaks)} breaking changes. Restore the items, and add new ones beside them. --list shows today's API")
        return 1
    print(f"all {len(released)} facts of the released API still hold")
    return 0


if __name__ == "__main__":
    sys.exit(main())
