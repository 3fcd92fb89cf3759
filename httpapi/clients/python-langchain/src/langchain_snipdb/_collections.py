from hashlib import blake2b

import snipdb


def blocking(collection: snipdb.Collection) -> snipdb.Collection:
    """Refuse an asynchronous collection: nobody would await its calls, and nothing would be stored."""
    if isinstance(collection, snipdb.AsyncCollection | snipdb.Client | snipdb.AsyncClient | str):
        raise TypeError(
            f"give a collection of snipdb.Client, not {collection!r}. The asynchronous methods work with it, too"
        )
    return collection


def owned_id(owner: snipdb.Owner, *names: str) -> str:
    """Return an id for a key of one owner. It is unique among all owners, as a collection with global ids needs.

    Collections with ids per owner get the same ids, so that documents can be copied from one kind to the other.
    """
    return "owned/" + blake2b("\0".join((*owner, *names)).encode(), digest_size=20).hexdigest()
