# The correct shop.
applications:
  - name: shop
    import_path: orders:app
    runtime_env:
      pip: [asyncpg]
