"""The application tester: runs jobs, services and workloads under faults, and judges them."""
