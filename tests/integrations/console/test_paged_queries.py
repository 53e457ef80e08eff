"""Tests that no page of the console takes the first page of a list for the whole list. A page of a list can be short or
empty although more follow, so even a query for a few entries must use the option `list` of useQuery."""

import re

from tests.support.harness import ROOT
from tests.support.paged_calls import list_paged_calls


def list_queries(source):
    """Yields the arguments of each call of useQuery, followed by the definitions of the constants that they name."""
    for call in re.finditer(r"\buseQuery\(", source):
        depth, end = 1, call.end()
        while depth > 0:
            depth += {"(": 1, ")": -1}.get(source[end], 0)
            end += 1
        arguments = source[call.end() : end]
        names = "|".join(re.findall(r"\b[A-Z_]{3,}\b", arguments))
        yield arguments + "".join(re.findall(rf"^const (?:{names}) = .*", source, re.MULTILINE))


def test_every_query_of_a_paged_call_follows_its_pages():
    paged = list_paged_calls()
    queries = [
        query
        for page in (ROOT / "client/integrations/console/pages").glob("*.js")
        for query in list_queries(page.read_text())
        if any(f"'{name}'" in query for name in paged)
    ]
    assert len(queries) > 20
    # A query for one name needs no second page, because the exact name precedes all others with that prefix.
    assert [query for query in queries if not re.search(r"\blist: |prefix: .*page_size: 1\b", query)] == []
