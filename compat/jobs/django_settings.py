"""The Django settings for the tests of django-tasks-scheduler, whose distribution has none."""

SECRET_KEY = "test"
USE_TZ = True
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
INSTALLED_APPS = [f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes")]
INSTALLED_APPS += ["scheduler"]
SCHEDULER_QUEUES = {"default": {"HOST": "localhost", "PORT": 6379, "DB": 0}}
