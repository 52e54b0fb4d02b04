"""Turns the JSON output of rustdoc into a list of facts that a user's program may rely on."""

import copy
import re
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

Json = Any

# Stable Rust cannot name these traits, so no program depends on them.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}

# Crates that were split off a released one, which re-exports them. Their types keep the name that they were released with.
SPLIT_OFF = {"vsr_replica": "vsr_actor"}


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


def bounds_of(parameter: Json) -> list[Json]:
    """Returns the paths of the traits that are written beside a generic parameter."""
    bounds = parameter["kind"].get("type", {}).get("bounds", [])
    return [bound["trait_bound"]["trait"] for bound in bounds if "trait_bound" in bound]


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Crate:
    """The rustdoc output of one crate, including hidden items."""

    def __init__(self, document: Json) -> None:
        self.document = document
        self.root = self.item(document["root"])
        # The crates that were split off this one, by name.
        self.parts: dict[str, Crate] = {}
        # The crate that this one was split off, while it is listed as a part of that one.
        self.whole: Crate | None = None
        # The types that stand for a generic parameter and its associated types.
        self.substitutes: dict[str, str] = {}

    def follow(self, document: Json) -> None:
        """Lists what this crate re-exports from another one as if it were defined here."""
        part = Crate(document)
        part.whole = self
        self.parts[part.root["name"]] = part

    def facts(self) -> set[Fact]:
        return set(self.describe(self.root["name"], self.root))

    def item(self, number: int) -> Json:
        return self.document["index"][str(number)]

    def name(self, number: int, written: str) -> str:
        """Names a type without its module, so that it can move between private modules."""
        path: list[str] = self.document["paths"].get(str(number), {"path": written.split("::")})["path"]
        if len(path) == 1 or path[0] in ("core", "alloc", "std"):
            return path[-1]
        return f"{SPLIT_OFF.get(path[0], path[0])}::{path[-1]}"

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
                return self.substitutes.get(inner, str(inner))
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
                written = f"{self.type(inner['self_type'])}::{inner['name']}{self.arguments(inner['args'])}"
                return self.substitutes.get(written, written)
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

        if self.whole and kind in ("struct", "enum", "trait"):
            yield from self.whole.impls(path, self.whole.impls_naming(self.name(item["id"], item["name"])))

    def module(self, path: str, module: Json) -> Iterator[Fact]:
        for item in map(self.item, module["items"]):
            use = item["inner"].get("use")
            if use is None:
                yield from self.describe(f"{path}::{item['name']}", item)
            elif is_hidden(item):
                continue
            elif (definition := self.definition(use["id"])) is None:
                name = "*" if use["is_glob"] else use["name"]
                yield Fact(f"{path}::{name} re-exports {self.name(use['id'], use['source'])}")
            elif use["is_glob"]:
                crate, target = definition
                yield from crate.module(path, target["inner"]["module"])
            else:
                crate, target = definition
                yield from crate.describe(f"{path}::{use['name']}", target)

    def definition(self, number: int) -> "tuple[Crate, Json] | None":
        """Finds an item in this crate or in one of its parts."""
        if str(number) in self.document["index"]:
            return self, self.item(number)

        wanted = self.document["paths"].get(str(number))
        part = self.parts.get(wanted["path"][0]) if wanted else None
        if part is None:
            return None

        # Each document has its own numbers, but the path of the definition is the same.
        for own_number, known in part.document["paths"].items():
            if (known["path"], known["kind"]) == (wanted["path"], wanted["kind"]):
                return part, part.item(own_number)
        raise ValueError(f"{'::'.join(wanted['path'])} is missing from the document of its crate")

    def impls_naming(self, name: str) -> list[int]:
        """Returns this crate's impls of a trait of another crate, or with a type of another crate in their head."""
        numbers = []
        for item in self.document["index"].values():
            impl = item["inner"].get("impl")
            if impl and impl["trait"] and not impl["blanket_impl"] and item["crate_id"] == 0:
                head = f"{self.path(impl['trait'])} {self.type(impl['for'])}"
                if name in re.findall(r"[\w:]+", head):
                    numbers.append(item["id"])
        return numbers

    def instances(self, impl: Json) -> Iterator[tuple[dict[str, str], frozenset[str]]]:
        """Yields the substitutes and the bounds with which an inherent impl is listed.

        A crate cannot add methods to a type of its part. So the part has them in `impl<M: HiddenTrait> Type<M>`, which
        stands for one impl for each type that implements the hidden trait.
        """
        parameters, needs = self.generics(impl["generics"])
        bounds = [bound for parameter in impl["generics"]["params"] for bound in bounds_of(parameter)]
        hidden = [bound for bound in bounds if is_hidden(self.document["index"].get(str(bound["id"]), {"attrs": []}))]
        if not self.whole or len(parameters) != 1 or len(bounds) != 1 or not hidden:
            yield {}, needs
            return

        whole = self.whole
        for number in whole.impls_naming(self.path(hidden[0])):
            instance = whole.item(number)["inner"]["impl"]
            own_type = whole.type(instance["for"])
            substitutes = {parameters[0]: own_type}
            for item in map(whole.item, instance["items"]):
                if associated := item["inner"].get("assoc_type"):
                    substitutes[f"{own_type}::{item['name']}"] = whole.type(associated["type"])

            # Any further bound of the impl is something that the user must supply.
            replaced = {f"{parameters[0]}: Sized", f"{parameters[0]}: {self.path(hidden[0])}"}
            yield substitutes, whole.generics(instance["generics"])[1] | (needs - replaced)

    def methods(self, path: str, impl: Json) -> Iterator[Fact]:
        for substitutes, needs in list(self.instances(impl)):
            instance = copy.copy(self)
            instance.substitutes = substitutes
            owner = path + instance.arguments(impl["for"].get("resolved_path", {}).get("args"))
            for item in map(self.item, impl["items"]):
                yield from instance.describe(f"{owner}::{item['name']}", item, needs)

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
                yield from self.methods(path, impl)
            elif self.path(impl["trait"]) not in UNSTABLE_TRAITS:
                head = f"{path}: impl {self.path(impl['trait'])} for {self.type(impl['for'])}"
                yield Fact(head, needs)
                for item in items:
                    if "assoc_type" in item["inner"]:
                        yield from self.describe(f"{head}, {item['name']}", item, needs)
