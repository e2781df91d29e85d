"""Items with versions in Django, behind a ``Cache``."""

import time
from contextlib import suppress

import redis
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import models, transaction
from django.http import JsonResponse
from django.urls import path
from settings import DATABASE, QUERY_S, new_client

from pyredis.caching import Cache, UnavailableError, cached

_SQLITE = {"NAME": DATABASE, "OPTIONS": {"timeout": 30, "transaction_mode": "IMMEDIATE"}}
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", **_SQLITE}},
)
application = get_wsgi_application()
cache = Cache(new_client(redis))


class Item(models.Model):
    version = models.IntegerField()

    class Meta:
        app_label, db_table = "items", "item"


@cached(cache, key=lambda item, loads: item)
def version_of(item, loads):
    loads.append(item)
    version = Item.objects.get(pk=item).version
    time.sleep(QUERY_S)
    return version


def invalidate(item):
    with suppress(UnavailableError):  # the cache repeats it in the background
        version_of.invalidate(item, [])


def view(request, item):
    if request.method == "GET":
        loads = []
        return JsonResponse({"version": version_of(item, loads), "loads": len(loads)})
    with transaction.atomic():
        Item.objects.filter(pk=item).update(version=models.F("version") + 1)
        version = Item.objects.get(pk=item).version
        transaction.on_commit(lambda: invalidate(item))
    return JsonResponse({"version": version})


urlpatterns = [path("items/<int:item>", view)]
