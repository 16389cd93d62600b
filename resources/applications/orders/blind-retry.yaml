# Faulty: a retry can store an order twice.
applications:
  - name: shop
    import_path: orders:blind_retry
    runtime_env:
      pip: [asyncpg]
