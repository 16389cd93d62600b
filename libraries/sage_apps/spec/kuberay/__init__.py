"""Read KubeRay's RayJob and RayService manifests."""
