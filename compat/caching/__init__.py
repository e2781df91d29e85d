"""``pyredis.caching`` inside web applications under faults, and compared with other libraries."""
