"""Stores folders for the table of scenarios in cmd/internal/test/e2e: a request in each line, and a result for each."""

import json
import logging
import sys
import warnings

import snipdb

logging.disable(logging.WARNING)
warnings.filterwarnings("ignore", "snipdb")  # test_folders.py checks the warnings

with snipdb.Client(sys.argv[1]) as db:
    for line in sys.stdin:
        request = json.loads(line)
        collection = db.collection(request["collection"])
        try:
            stored = collection.put_folder(request["folder"], no_ignore=request["noIgnore"], sync=request["sync"])
            result = {"report": repr(stored.skipped), "failed": False}
        except snipdb.PutManyError as refused:
            result = {"report": repr([(error.id, error.detail) for error in refused.errors]), "failed": True}
        print(json.dumps(result), flush=True)
