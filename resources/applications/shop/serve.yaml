# Two replicas on different nodes: one answers while the other is away.
applications:
  - name: shop
    route_prefix: /price
    import_path: shop:app
    deployments:
      - name: Prices
        num_replicas: 2
        max_replicas_per_node: 1
