"""A preprocessor of mdBook that redirects the links which leave docs/, because the book contains no source files.

They lead to the repository that Cargo.toml names, or else to the files of this checkout.
"""

import json
import re
import sys
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# A block or span of code, which stays as it is, or the target of a link that begins by going up.
CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]*`|\]\((?P<path>\.\./[^)#]*)(?P<fragment>#[^)]*)?\)", re.DOTALL)


def base_address() -> str:
    manifest = tomllib.loads((ROOT / "Cargo.toml").read_text())
    repository = manifest["workspace"]["package"].get("repository")
    return f"{repository}/blob/main" if repository else ROOT.as_uri()


def redirect(text: str, page: Path, base: str) -> str:
    def replace(match: re.Match[str]) -> str:
        if match["path"] is None:
            return match[0]

        target = (page.parent / match["path"]).resolve()
        if target.is_relative_to(DOCS):
            return match[0]
        return f"]({base}/{target.relative_to(ROOT).as_posix()}{match['fragment'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def redirect_chapters(items: list[Any], base: str) -> None:
    # The other items are separators and the titles of parts.
    chapters = [item["Chapter"] for item in items if isinstance(item, dict) and "Chapter" in item]
    for chapter in chapters:
        chapter["content"] = redirect(chapter["content"], DOCS / chapter["source_path"], base)
        redirect_chapters(chapter["sub_items"], base)


def main() -> None:
    # mdBook first asks whether a renderer is supported, and all are.
    if sys.argv[1:2] == ["supports"]:
        return

    _context, book = json.load(sys.stdin)
    redirect_chapters(book["items"], base_address())
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
