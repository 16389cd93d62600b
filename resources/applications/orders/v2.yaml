# The next version of the correct shop.
applications:
  - name: shop
    import_path: orders:app
    runtime_env:
      pip: [asyncpg]
      env_vars: {SHOP_VERSION: "2"}
