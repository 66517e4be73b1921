"""What clients and administrators do. Each subclass of `Workload` in this folder is a feature."""
