# Faulty: acknowledges an order before it is committed.
applications:
  - name: shop
    import_path: orders:early_ack
    runtime_env:
      pip: [asyncpg]
