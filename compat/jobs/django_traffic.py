"""Django's cache and sessions: what views with a login and cached fragments send."""

import os

from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

port, prefix = os.environ["REDIS_PORT"], os.environ["KEY_PREFIX"]
backend = "django.core.cache.backends.redis.RedisCache"
location = f"redis://127.0.0.1:{port}"
settings.configure(
    SECRET_KEY="benchmark",
    CACHES={"default": {"BACKEND": backend, "LOCATION": location, "KEY_PREFIX": prefix}},
)

PAGE = "<li><a href='/products/42'>A product</a></li>\r\n" * 100
cache.set("views", 0)
for user in range(10):
    login = SessionStore()
    login["user"] = user
    login.create()
    for view in range(5):
        session = SessionStore(login.session_key)
        session["cart"] = [*session.get("cart", []), view]
        assert cache.get_or_set(f"page:{(user + view) % 8}", PAGE, 300) == PAGE
        names = [f"price:{user + item}" for item in range(5)]
        found = cache.get_many(names)
        cache.set_many({name: 9.99 for name in names if name not in found}, 60)
        cache.incr("views")
        session.save()
    login.flush()
