# One replica, on the worker that offers a GPU: nothing answers while that worker is away.
applications:
  - name: shop
    route_prefix: /price
    import_path: shop:app
    deployments:
      - name: Prices
        num_replicas: 1
        ray_actor_options:
          num_gpus: 1
