"""A Meridian cluster for tests: `with Cluster() as cluster: cluster.kms().create_key()`."""

from meridian_kms.cluster import Cluster
from meridian_kms.drills import DrillError
from meridian_kms.faults import Faults
from meridian_kms.program import MeridianError

__all__ = ["Cluster", "DrillError", "Faults", "MeridianError"]
