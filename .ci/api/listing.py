"""Turns the JSON output of rustdoc into a list of facts that a user's program may rely on."""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

Json = Any

# Stable Rust cannot name these traits, so no program depends on them.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


class Fact(NamedTuple):
    """A promise, and what the user must supply for it: bounds, or required trait items."""

    promise: str
    needs: frozenset[str] = frozenset()

    def __str__(self) -> str:
        return f"{self.promise} NEEDS {' AND '.join(sorted(self.needs))}" if self.needs else self.promise

    @classmethod
    def parse(cls, line: str) -> "Fact":
        promise, _, needs = line.partition(" NEEDS ")
        return cls(promise, frozenset(needs.split(" AND ") if needs else []))


def broken(released: Iterable[Fact], current: Iterable[Fact]) -> list[Fact]:
    """Returns the released facts that are gone, or that now need more from the user."""
    offers: dict[str, list[frozenset[str]]] = {}
    for fact in current:
        offers.setdefault(fact.promise, []).append(fact.needs)
    return [fact for fact in released if not any(needs <= fact.needs for needs in offers.get(fact.promise, []))]


def variant_of(value: Json) -> tuple[str, Json]:
    """Splits a serialised Rust enum into its tag and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Crate:
    """The rustdoc output of one crate, including hidden items."""

    def __init__(self, document: Json) -> None:
        self.document = document

    def facts(self) -> set[Fact]:
        root = self.item(self.document["root"])
        return set(self.describe(root["name"], root))

    def item(self, number: int) -> Json:
        return self.document["index"][str(number)]

    def name(self, number: int, written: str) -> str:
        """Names a type without its module, so that it can move between private modules."""
        path: list[str] = self.document["paths"].get(str(number), {"path": written.split("::")})["path"]
        return path[-1] if len(path) == 1 or path[0] in ("core", "alloc", "std") else f"{path[0]}::{path[-1]}"

    def path(self, path: Json) -> str:
        return self.name(path["id"], path["path"]) + self.arguments(path["args"])

    def arguments(self, arguments: Json) -> str:
        if arguments is None:
            return ""
        kind, inner = variant_of(arguments)
        if kind == "parenthesized":
            return self.call(inner["inputs"], inner["output"])
        parts = [self.term(argument) for argument in inner["args"]]
        for constraint in inner["constraints"]:
            kind, binding = variant_of(constraint["binding"])
            value = f" = {self.term(binding)}" if kind == "equality" else f": {self.sum(binding)}"
            parts.append(constraint["name"] + value)
        return angled(parts)

    def term(self, term: Json) -> str:
        kind, inner = variant_of(term)
        return self.type(inner) if kind == "type" else str(inner if kind == "lifetime" else inner["expr"])

    def call(self, inputs: list[Json], output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def bound(self, bound: Json) -> str:
        kind, inner = variant_of(bound)
        if kind == "trait_bound":
            return ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
        return str(inner) if kind == "outlives" else "use" + angled([variant_of(it)[1] for it in inner])

    def sum(self, bounds: list[Json]) -> str:
        return " + ".join(sorted(map(self.bound, bounds)))

    def type(self, value: Json) -> str:
        kind, inner = variant_of(value)
        match kind:
            case "generic" | "primitive":
                return str(inner)
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({', '.join(map(self.type, inner))})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref" | "raw_pointer":
                lifetime = f"{inner['lifetime']} " if inner.get("lifetime") else ""
                mutable = "mut " if inner["is_mutable"] else ""
                return f"{'&' if kind == 'borrowed_ref' else '*'}{lifetime}{mutable}{self.type(inner['type'])}"
            case "impl_trait":
                return f"impl {self.sum(inner)}"
            case "dyn_trait":
                traits = sorted(self.path(it["trait"]) for it in inner["traits"])
                return "dyn " + " + ".join(traits + ([inner["lifetime"]] if inner["lifetime"] else []))
            case "function_pointer":
                return "fn" + self.call([it for _, it in inner["sig"]["inputs"]], inner["sig"]["output"])
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}{self.arguments(inner['args'])}"
        raise ValueError(f"unknown kind of type: {kind}")

    def generics(self, generics: Json) -> tuple[list[str], frozenset[str]]:
        """Returns the parameters that have no default, and all bounds."""
        names: list[str] = []
        bounded: list[tuple[str, str]] = []
        sized: set[str] = set()
        for parameter in generics["params"]:
            kind, inner = variant_of(parameter["kind"])
            if inner.get("is_synthetic"):
                continue
            if inner.get("default") is None:
                names.append(parameter["name"] + (f": {self.type(inner['type'])}" if kind == "const" else ""))
                sized |= {f"{parameter['name']}: Sized"} if kind == "type" else set()
            bounds = inner.get("outlives", []) + [self.bound(it) for it in inner.get("bounds", [])]
            bounded += [(parameter["name"], bound) for bound in bounds]
        for predicate in generics["where_predicates"]:
            kind, inner = variant_of(predicate)
            if kind == "bound_predicate":
                bounded += [(self.type(inner["type"]), self.bound(it)) for it in inner["bounds"]]
            elif kind == "lifetime_predicate":
                bounded += [(inner["lifetime"], it) for it in inner["outlives"]]
            else:
                bounded.append((self.type(inner["lhs"]), self.term(inner["rhs"])))
        # `?Sized` removes a bound. Written as the absence of `Sized`, it compares like every other bound.
        relaxed = {f"{subject}: Sized" for subject, bound in bounded if bound == "?Sized"}
        explicit = {f"{subject}: {bound}" for subject, bound in bounded if bound != "?Sized"}
        return names, frozenset(explicit | (sized - relaxed))

    def describe(self, path: str, item: Json, outer: frozenset[str] = frozenset()) -> Iterator[Fact]:
        """Yields the facts about an item and its contents. `outer` has the bounds of the enclosing impl."""
        if is_hidden(item):
            return
        kind, inner = variant_of(item["inner"])
        generics = inner.get("generics") if isinstance(inner, dict) else None
        parameters, bounds = self.generics(generics) if generics else ([], frozenset[str]())
        head, needs = path + angled(parameters), bounds | outer
        match kind:
            case "module":
                yield Fact(f"{path} is a module")
                yield from self.module(path, inner)
            case "struct":
                yield Fact(f"{head} is a struct", needs)
                yield from self.fields(path, item, inner["kind"])
                yield from self.impls(path, inner["impls"])
            case "enum":
                yield Fact(f"{head} is an enum", needs)
                variants = [self.item(number) for number in inner["variants"]]
                if "non_exhaustive" not in item["attrs"]:
                    yield Fact(f"{path} has exactly the variants {', '.join(it['name'] for it in variants)}")
                for variant in variants:
                    yield from self.describe(f"{path}::{variant['name']}", variant)
                yield from self.impls(path, inner["impls"])
            case "variant":
                yield Fact(f"{path} is a variant" + (f" = {it['value']}" if (it := inner["discriminant"]) else ""))
                yield from self.fields(path, item, inner["kind"])
            case "trait":
                yield from self.trait(path, head, inner, needs)
            case "function":
                marks = "".join(f"{word} " for word in ("async", "unsafe") if inner["header"][f"is_{word}"])
                call = self.call([it for _, it in inner["sig"]["inputs"]], inner["sig"]["output"])
                yield Fact(f"{head}: {marks}fn{call}", needs)
                if inner["header"]["is_const"]:
                    yield Fact(f"{path} is const")
            case "constant" | "assoc_const" | "static":
                yield Fact(f"{path}: {'static' if kind == 'static' else 'const'} {self.type(inner['type'])}", needs)
            case "type_alias" | "assoc_type":
                value = f"= {self.type(inner['type'])}" if inner["type"] else f"is a type: {self.sum(inner['bounds'])}"
                yield Fact(f"{head} {value}".rstrip(": "), needs)
            case "macro" | "proc_macro" | "extern_crate":
                yield Fact(f"{path} is a {kind}")
            case _:
                raise ValueError(f"unknown kind of item: {kind}")

    def module(self, path: str, module: Json) -> Iterator[Fact]:
        for item in map(self.item, module["items"]):
            use = item["inner"].get("use")
            if use is None:
                yield from self.describe(f"{path}::{item['name']}", item)
            elif is_hidden(item):
                continue
            elif str(use["id"]) not in self.document["index"]:
                name = "*" if use["is_glob"] else use["name"]
                yield Fact(f"{path}::{name} re-exports {self.name(use['id'], use['source'])}")
            elif use["is_glob"]:
                yield from self.module(path, self.item(use["id"])["inner"]["module"])
            else:
                yield from self.describe(f"{path}::{use['name']}", self.item(use["id"]))

    def fields(self, path: str, owner: Json, shape: Json) -> Iterator[Fact]:
        kind, inner = variant_of(shape)
        numbers = [] if inner is None else inner if kind == "tuple" else inner["fields"]
        fields = [self.item(number) for number in numbers if number is not None]
        for field in fields:
            if not is_hidden(field):
                yield Fact(f"{path}.{field['name']}: {self.type(field['inner']['struct_field'])}")
        has_private = None in numbers or (isinstance(inner, dict) and inner["has_stripped_fields"])
        if not has_private and "non_exhaustive" not in owner["attrs"]:
            names = ", ".join(sorted(field["name"] for field in fields))
            yield Fact(f"{path} has exactly the fields {{{names}}}" if inner is not None else f"{path} is a unit")

    def trait(self, path: str, head: str, trait: Json, needs: frozenset[str]) -> Iterator[Fact]:
        yield Fact(f"{head} is a trait: {self.sum(trait['bounds'])}".rstrip(": "), needs)
        if trait["is_dyn_compatible"]:
            yield Fact(f"{path} is dyn compatible")
        required = {"unsafe"} if trait["is_unsafe"] else set()
        for item in map(self.item, trait["items"]):
            kind, inner = variant_of(item["inner"])
            if not inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]:
                required.add(item["name"])
            # Users both call and implement these items, so their bounds must not change in either direction.
            for fact in self.describe(f"{path}::{item['name']}", item):
                yield Fact(fact.promise + (f" where {', '.join(sorted(fact.needs))}" if fact.needs else ""))
        yield Fact(f"{path} can be implemented", frozenset(required))
        yield from self.impls(path, trait["implementations"])

    def impls(self, path: str, numbers: list[int]) -> Iterator[Fact]:
        for block in map(self.item, numbers):
            impl = block["inner"]["impl"]
            if impl["blanket_impl"] or impl["is_negative"] or is_hidden(block):
                continue
            _, needs = self.generics(impl["generics"])
            items = [self.item(number) for number in impl["items"]]
            if impl["trait"] is None:
                owner = path + self.arguments(impl["for"].get("resolved_path", {}).get("args"))
                for item in items:
                    yield from self.describe(f"{owner}::{item['name']}", item, needs)
            elif self.path(impl["trait"]) not in UNSTABLE_TRAITS:
                head = f"{path}: impl {self.path(impl['trait'])} for {self.type(impl['for'])}"
                yield Fact(head, needs)
                for item in items:
                    if "assoc_type" in item["inner"]:
                        yield from self.describe(f"{head}, {item['name']}", item, needs)
