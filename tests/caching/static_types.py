"""The types that a caller of ``pyredis.caching`` sees. mypy checks this module; nothing runs it.

mypy reports an ``ignore`` that is not needed, so each one asserts that its line is an error.
"""

from typing import assert_type

from pyredis.caching import AsyncCache, Cache, cached


def blocking(cache: Cache) -> None:
    @cached(cache)
    def price(product: str) -> int | None: ...

    assert_type(cache.get("names", lambda: ["tea"]), list[str])
    assert_type(cache.get("price", lambda: price("tea"), ttl=5), int | None)
    assert_type(price("tea"), int | None)
    assert_type(price.key("tea"), str)
    cache.get("price", price)  # type: ignore[arg-type]
    cache.set("price", 1, ttl="5")  # type: ignore[arg-type]
    cached(cache, tll=5)  # type: ignore[call-arg]
    price(1)  # type: ignore[arg-type]
    price.invalidate(1)  # type: ignore[arg-type]


async def with_asyncio(cache: AsyncCache) -> None:
    @cached(cache)
    async def stock(product: str) -> int:
        return 7

    assert_type(await cache.get("names", lambda: ["tea"]), list[str])
    assert_type(await cache.get("stock", lambda: stock("tea")), int)
    assert_type(await stock("tea"), int)
    await stock(1)  # type: ignore[arg-type]
    assert_type(await stock.invalidate("tea"), bool)
    stock.invalidate("tea")  # type: ignore[unused-coroutine]
    stock.clear()  # type: ignore[unused-coroutine]


def methods(cache: Cache, async_cache: AsyncCache) -> None:
    class Shop:
        @cached(cache)
        def price(self, product: str) -> int:
            return 3

        @cached(async_cache)
        async def stock(self, product: str) -> int:
            return 7

        @staticmethod
        @cached(cache)
        def tax(country: str) -> float:
            return 0.2

        @classmethod
        @cached(cache)
        def named(cls, name: str) -> str:
            return name

    class Branch(Shop):
        @cached(cache)
        def price(self, product: str) -> int:
            return super().price(product)

    shop = Shop()
    assert_type(shop.price("tea"), int)
    assert_type(Shop.price(shop, product="tea"), int)
    assert_type(shop.price.invalidate(product="tea"), bool)
    assert_type(Shop.tax("de"), float)
    assert_type(shop.tax("de"), float)
    assert_type(Shop.named("corner"), str)
    assert_type(shop.named("corner"), str)
    shop.price(1)  # type: ignore[arg-type]
    shop.price.invalidate()  # type: ignore[call-arg]
    shop.stock("tea")  # type: ignore[unused-coroutine]
    shop.stock.invalidate("tea")  # type: ignore[unused-coroutine]
