"""Finds the paged calls in the API's schema."""

from tests.support.harness import ROOT, messages


def list_paged_calls():
    """Returns the names, such as "Grants/List", of the methods whose response has a `next_page_token`."""
    return {
        f"{service.name}/{method.name}"
        for path in (ROOT / "proto/lapse/v1").glob("*.proto")
        for service in messages(path.stem).DESCRIPTOR.services_by_name.values()
        for method in service.methods
        if "next_page_token" in method.output_type.fields_by_name
    }
