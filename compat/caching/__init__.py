"""``pyredis.caching`` inside web applications under faults, and beside other libraries."""
