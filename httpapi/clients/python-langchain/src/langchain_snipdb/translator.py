import re
from datetime import datetime
from typing import Any

from langchain_core.structured_query import Comparator, Comparison, Operation, Operator, StructuredQuery, Visitor


class SnipdbTranslator(Visitor):
    """Turns the queries of LangChain's SelfQueryRetriever into filters of snipdb."""

    allowed_operators = tuple(Operator)
    allowed_comparators = tuple(Comparator)

    def visit_operation(self, operation: Operation) -> dict[str, Any]:
        parts = [argument.accept(self) for argument in operation.arguments]
        if operation.operator == Operator.NOT:
            return {"$not": {"$or": parts}}
        return {f"${operation.operator.value}": parts}

    def visit_comparison(self, comparison: Comparison) -> dict[str, Any]:
        comparator, value = comparison.comparator, _value(comparison.value)
        if comparator == Comparator.LIKE:  # models write a pattern of SQL, or just the text to look for
            pattern = str(value) if "%" in str(value) else "%" + re.sub(r"([_\\])", r"\\\1", str(value)) + "%"
            return {comparison.attribute: {"$ilike": pattern}}
        if comparator in (Comparator.IN, Comparator.NIN) and not isinstance(value, list):
            value = [value]
        operator = "$contains" if comparator == Comparator.CONTAIN else f"${comparator.value}"
        return {comparison.attribute: {operator: value}}

    def visit_structured_query(self, structured_query: StructuredQuery) -> tuple[str, dict[str, Any]]:
        where = structured_query.filter
        return structured_query.query, {} if where is None else {"filter": where.accept(self)}


def _value(value: Any) -> Any:
    """Unwrap the dates and times of LangChain's query parser."""
    if isinstance(value, list | tuple):
        return [_value(item) for item in value]
    if isinstance(value, dict) and value.get("type") == "date":
        return value["date"]
    if isinstance(value, dict) and value.get("type") == "datetime":
        return datetime.fromisoformat(value["datetime"])
    return value
