import unittest

from source_links import DOCS, redirect

BASE = "https://example.org/vsr/blob/main"


class Links(unittest.TestCase):
    def test_a_link_to_the_source_leads_to_the_repository(self) -> None:
        text = redirect("See [`orders`](../../examples/orders/README.md#tests).", DOCS / "guide/README.md", BASE)
        self.assertEqual(text, f"See [`orders`]({BASE}/examples/orders/README.md#tests).")

    def test_links_within_the_book_stay(self) -> None:
        text = "[Limits](../limits.md#actors), [next](2-calls-and-errors.md) and ![a call](../images/call.svg)"
        self.assertEqual(redirect(text, DOCS / "guide/README.md", BASE), text)

    def test_code_stays(self) -> None:
        text = "`[a](../b)`\n```text\n[a](../b)\n```\n"
        self.assertEqual(redirect(text, DOCS / "README.md", BASE), text)
