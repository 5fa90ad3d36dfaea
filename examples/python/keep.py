# keep.py
from typing import Any

TABLES = {"outbox"}  # those that tidegate.yaml names


def include_object(item: Any, name: str | None, kind: str, reflected: bool, model: Any) -> bool:
    if not reflected or model is not None:
        return True
    return kind != "table" and item.table.name not in TABLES
