import snipdb


def refuse_asynchronous(given: object) -> None:
    """Refuse an asynchronous client or collection: nobody would await its calls, and nothing would be stored."""
    if isinstance(given, snipdb.AsyncClient | snipdb.AsyncCollection):
        raise TypeError(f"use snipdb.Client, not {given!r}. The asynchronous methods work with it, too")


def of_owner(docs: snipdb.Collection, owner: snipdb.Owner | None) -> snipdb.Collection:
    """Return the collection for calls by id on a document that was read from `docs`, and has this owner or none."""
    return docs.for_owner(owner) if owner else docs
