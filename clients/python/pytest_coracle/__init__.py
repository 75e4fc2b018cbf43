"""The types of pytest's `coracle` fixture: an etcd-compatible cluster with fault injection."""

from .cluster import Cluster, CoracleError, CoracleWarning, FaultResult, InconclusiveError, Member
from .findings import Evidence, Finding

__all__ = [
    "Cluster",
    "CoracleError",
    "CoracleWarning",
    "Evidence",
    "FaultResult",
    "Finding",
    "InconclusiveError",
    "Member",
]
