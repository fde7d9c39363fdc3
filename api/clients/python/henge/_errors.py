"""The exceptions of the package."""

from collections.abc import Mapping
from typing import Any, Literal


class HengeError(OSError):
    """A failed request.

    `code` is one of the node's problem codes, or else "unreachable", "timeout", "bad_certificate" or "bad_response".
    `outcome` is "unknown" if any attempt of a write may have been stored. `problem` is the whole problem document.
    """

    def __init__(self, problem: Mapping[str, Any]) -> None:
        super().__init__(problem)
        self.problem = problem
        self.code: str = problem["code"]
        self.outcome: Literal["none", "unknown"] = problem.get("outcome", "none")
        self.retryable: bool = problem.get("retryable", False)
        self.detail: str = problem.get("detail") or problem.get("title", "")

        # If only fallbacks responded, the key may exist, and another node may reach its replicas.
        if self.code == "not_found" and problem.get("no_replica"):
            self.code = "no_replica"
            self.retryable = True

    def __str__(self) -> str:
        return f"{self.detail} (code {self.code}, outcome {self.outcome})"


class Conflict(Exception):
    """A key has siblings, and the bucket has no merge function. `args[1]` holds the values."""
