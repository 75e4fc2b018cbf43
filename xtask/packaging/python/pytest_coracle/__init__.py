"""The types of pytest's `coracle` fixture: an etcd-compatible cluster with fault injection."""

from .cluster import Cluster, CoracleError, CoracleWarning, FaultResult, Member

__all__ = ["Cluster", "CoracleError", "CoracleWarning", "FaultResult", "Member"]
