"""Programs that the fault search fails, each under a part of the message that it must give."""

import pytest

from tests.testing.conftest import RunPytest
from tests.testing.searched_programs import source_of

FAILING = {
    "`GET key` (command 1) comes late (TimeoutError": """
        @fault_search(faults="late-reply", delay=60)
        def test_it(pyredis_server):
            async def get():
                async with asyncio.timeout(0.5):
                    await pyredis_server.async_client(socket_timeout=None).get("key")
            asyncio.run(get())
        """,
    "`INCRBY m 1` (command 1) comes late (AssertionError": """
        @fault_search(faults="late-reply", delay=60)
        @pytest.mark.pyredis(tls=True)
        def test_it(pyredis_server):
            assert pyredis_server.client(socket_timeout=0.5).incr("m") == 1
        """,
    "`INCRBY n 1` (command 1) comes late": """
        @fault_search(faults="late-reply")
        def test_it():
            assert retried(FakeRedis(socket_timeout=0.05).incr, "n") == 1
        """,
    "`INCRBY own 1` (command 1) is lost (AssertionError": """
        @fault_search
        def test_it(pyredis_server):
            assert retried(pyredis_server.client(retry=None).incr, "own") == 1
        """,
    "`INCRBY awaited 1` (command 1) is lost (AssertionError": """
        @fault_search
        def test_it(pyredis_server):
            client = pyredis_server.async_client(retry=None)
            assert asyncio.run(retried(client.incr, "awaited")) == 1
        """,
    "`INCRBY shared 1` (command 1) is lost (AssertionError": """
        @fault_search
        def test_it(pyredis_session_server):
            assert pyredis_session_server.client().incr("shared") == 1
        """,
    "the server restarts after `SET a 1` (command 1) (NoScriptError": """
        @fault_search
        def test_it(pyredis_session_server, pyredis_client):
            sha = pyredis_client.script_load("return 1")
            pyredis_client.set("a", 1)
            pyredis_client.evalsha(sha, 0)
        """,
    "is lost (TypeError": """
        @fault_search
        def test_it(pyredis_server):
            try:
                pyredis_server.client(retry=None).get("key")
            except redis.ConnectionError as error:
                print("lost: " + error)
        """,
    "`MULTI; INCRBY n 1; EXEC` (command 1) is lost": """
        class TestIt(unittest.TestCase):
            @fault_search
            def test_it(self):
                with Server() as server:
                    self.assertEqual(server.client().pipeline().incr("n").execute(), [1])
        """,
    "is lost (Failed: it has not ended after 1 seconds": """
        @fault_search(timeout=1)
        def test_it(pyredis_server):
            client = pyredis_server.client(socket_timeout=None)
            with no_faults():
                client.rpush("jobs", "a")
            client.blpop("jobs")
        """,
    "the reply to `INCRBY n 1` (command 1) is lost (AssertionError: twice": """
        @pytest.fixture
        def checked(pyredis_client):
            yield
            assert int(pyredis_client.get("n") or 0) <= 1, "twice"

        @fault_search(accept=KeyError)
        def test_it(pyredis_client, checked):
            {1: None}[pyredis_client.incr("n")]
        """,
    "`SET key 1` (command 1), before that write is replicated": """
        @fault_search(faults="lost-write")
        def test_it(pyredis_cluster):
            client = pyredis_cluster.client(socket_timeout=None)
            client.set("key", 1)
            assert client.get("key")
        """,
    "is lost (Failed: it has not ended after 1.1 seconds": """
        @fault_search(timeout=1.1)
        def test_it(pyredis_server):
            client = pyredis_server.client(socket_timeout=None)
            with no_faults():
                client.rpush("jobs", "a")
            with ThreadPoolExecutor() as threads:
                threads.submit(client.blpop, "jobs").result()
        """,
    "is lost (Failed: it has not ended after 1.2 seconds": """
        @pytest.fixture
        def worker(pyredis_server):
            yield
            pyredis_server.client(socket_timeout=None).blpop("jobs")

        @fault_search(timeout=1.2)
        def test_it(pyredis_client, worker):
            if pyredis_client.setnx("lock", 1):
                pyredis_client.rpush("jobs", "a")
        """,
    "is lost (AssertionError: in a thread": """
        @fault_search
        def test_it(pyredis_client):
            def count():
                assert pyredis_client.incr("n") == 1, "in a thread"
            (thread := threading.Thread(target=count)).start()
            thread.join()
        """,
    "comes late (AssertionError: slow": """
        from time import monotonic

        @fault_search(faults="late-reply", delay=1.1)
        def test_it(pyredis_server):
            start = monotonic()
            pyredis_server.client(socket_timeout=None).get("key")
            assert monotonic() - start < 1, "slow"
        """,
    "is lost (AssertionError: in a task": """
        @fault_search(accept=KeyError)
        def test_it(pyredis_client):
            if pyredis_client.incr("n") != 1:
                raise ExceptionGroup("tasks", [KeyError(), AssertionError("in a task")])
        """,
    "is lost (AssertionError: before the cleanup": """
        @fault_search(accept=KeyError)
        def test_it(pyredis_client):
            try:
                assert (count := pyredis_client.incr("n")) == 1, "before the cleanup"
            finally:
                {1: None}[count]
        """,
    "is lost (Failed: in a thread": """
        @fault_search
        def test_it(pyredis_client):
            count = lambda: pyredis_client.incr("n") == 1 or pytest.fail("in a thread")
            (thread := threading.Thread(target=count)).start()
            thread.join()
        """,
    "0` (command 3) is lost": """
        @fault_search(faults="lost-reply", max_runs=2)
        def test_it(pyredis_client):
            for script in ("return 1", "return 1", "return redis.call('incr','n')"):
                assert pyredis_client.eval(script, 0) == 1
        """,
    "In that run, ConnectionError from ": """
        @fault_search
        def test_it(pyredis_server, pyredis_client):
            app = pyredis_server.client(retry=None)
            with no_faults():
                app.rpush("jobs", "a")
            (thread := threading.Thread(target=lambda: app.sadd("done", app.lpop("jobs")))).start()
            thread.join()
            assert pyredis_client.exists("jobs", "done")
        """,
    "is lost (MaxConnectionsError": """
        @fault_search
        def test_it(pyredis_server):
            pool = redis.ConnectionPool.from_url(pyredis_server.url, max_connections=1)
            def store():
                connection = pool.get_connection()
                connection.send_command("SET", "key", 1)
                connection.read_response()
                pool.release(connection)
            retried(store)
        """,
    "(AssertionError: only once": """
        runs = itertools.count()

        @fault_search(faults="restart")
        def test_it(pyredis_client):
            pyredis_client.get("key")
            assert next(runs) != 1, "only once"
        """,
    "is lost (AssertionError: in an unread task": """
        @fault_search
        def test_it(pyredis_async_client):
            async def count():
                assert await pyredis_async_client.incr("n") == 1, "in an unread task"
            async def main():
                await asyncio.wait([asyncio.create_task(count())])
            asyncio.run(main())
        """,
    "is lost (Failed: in an unread future": """
        @fault_search
        def test_it(pyredis_client):
            count = lambda: pyredis_client.incr("n") == 1 or pytest.fail("in an unread future")
            with ThreadPoolExecutor() as threads:
                threads.submit(count)
        """,
    "is lost (AssertionError: 2 != 1": """
        class TestIt(unittest.TestCase):
            @fault_search
            def test_it(self):
                with self.subTest():
                    self.assertEqual(retried(FakeRedis().incr, "n"), 1)
        """,
    "`INCRBY exact 1` (command 1) is lost": """
        orders = itertools.cycle([("rough", "exact"), ("rough", "exact"), ("exact", "rough")])

        @fault_search(faults="lost-reply")
        def test_it(pyredis_client):
            assert {key: pyredis_client.incr(key) for key in next(orders)}["exact"] == 1
        """,
    "`LPOP jobs` (command 4) is lost": """
        empty_polls = itertools.count(1)

        @fault_search(faults="lost-reply")
        def test_it(pyredis_client):
            for _ in range(next(empty_polls)):
                pyredis_client.lpop("jobs")
            with no_faults():
                pyredis_client.rpush("jobs", "a")
            assert pyredis_client.lpop("jobs")
        """,
    "--pyredis-fault=lost-reply:EVALSHA:1": """
        @pytest.fixture(scope="module")
        def client():
            with Server() as server:
                yield server.client()

        @fault_search(faults="lost-reply")
        def test_it(client):
            script = client.register_script("return redis.call('incr', KEYS[1])")
            key = uuid.uuid4().int
            if client.script_exists(script.sha) == [True]:
                assert script([key]) == 1
            else:
                client.eval(script.script, 1, key)
        """,
    "`INCRBY cleared 1` (command 2) is lost": """
        @fault_search(faults="lost-reply")
        def test_it(pyredis_server, pyredis_client):
            pyredis_client.get("key")
            pyredis_server.reset()
            pyredis_server.faults.clear()
            assert pyredis_client.incr("cleared") == 1
        """,
    "`INCRBY reset 1` (command 2) is lost": """
        @fault_search(faults="lost-reply")
        def test_it(pyredis_session_server, pyredis_client):
            pyredis_client.get("key")
            pyredis_session_server.reset()
            assert pyredis_client.incr("reset") == 1
        """,
    "`SET piped 1` (command 1), before that write is replicated": """
        @fault_search(faults="lost-write")
        def test_it(pyredis_sentinel):
            client = pyredis_sentinel.client(socket_timeout=None)
            retried(lambda: client.pipeline(transaction=False).set("piped", 1).dbsize().execute())
            assert client.get("piped")
        """,
    "--pyredis-fault=script-flush:EVALSHA:1": """
        @fault_search
        def test_it(pyredis_client):
            pyredis_client.evalsha(pyredis_client.script_load("return 1"), 0)
        """,
    "--pyredis-fault=script-flush:EXEC:1": """
        @fault_search(faults="script-flush")
        def test_it(pyredis_session_server, pyredis_client):
            pyredis_client.pipeline().evalsha(pyredis_client.script_load("return 1"), 0).execute()
        """,
    "is lost (AssertionError: in a cancelled task": """
        @fault_search
        def test_it(pyredis_async_client):
            async def count():
                assert await pyredis_async_client.incr("n") == 1, "in a cancelled task"
            async def main():
                task = asyncio.create_task(count())
                await asyncio.wait([task])
                task.cancel()
            asyncio.run(main())
        """,
    "is lost (AssertionError: in the loop's executor": """
        @fault_search
        def test_it(pyredis_client):
            def count():
                assert pyredis_client.incr("n") == 1, "in the loop's executor"
            async def main():
                await asyncio.wait([asyncio.get_running_loop().run_in_executor(None, count)])
            asyncio.run(main())
        """,
    "is lost (AssertionError: in a callback": """
        @fault_search
        def test_it(pyredis_client):
            def count():
                assert pyredis_client.incr("n") == 1, "in a callback"
            async def main():
                asyncio.get_running_loop().call_soon(count)
            asyncio.run(main())
        """,
    "is lost (Failed: it has not ended after 1.3 seconds": """
        @fault_search(timeout=1.3)
        def test_it(pyredis_server):
            client = pyredis_server.client(socket_timeout=None)
            with no_faults():
                client.rpush("jobs", "a")
            with contextlib.suppress(BaseException):
                client.blpop("jobs")
        """,
    "is lost (KeyError": """
        @fault_search(faults="lost-reply")
        def test_it(pyredis_client):
            with ThreadPoolExecutor() as threads:
                threads.submit(lambda: {1: None}[pyredis_client.incr("n")])
        """,
    "is lost (IndexError": """
        @pytest.fixture
        def counts():
            yield (counts := [])
            with ThreadPoolExecutor() as threads:
                threads.submit(lambda: ("none", "one")[counts[0]])

        @fault_search(faults="lost-reply")
        def test_it(pyredis_client, counts): counts.append(pyredis_client.incr("n"))
        """,
    "is lost (SystemExit": """
        @fault_search(faults="lost-reply")
        def test_it(pyredis_client):
            def count():
                raise SystemExit(pyredis_client.incr("n") != 1)
            (thread := threading.Thread(target=count)).start()
            thread.join()
        """,
    "is lost (ResponseError: no such key": """
        @fault_search(faults="lost-reply")
        def test_it(pyredis_client):
            pyredis_client.set("old", 1)
            with ThreadPoolExecutor() as threads:
                threads.submit(pyredis_client.rename, "old", "new")
        """,
    "(command 1) (ResponseError: NOGROUP": """
        @fault_search(faults=["restart", "empty-restart"])
        def test_it(pyredis_client):
            pyredis_client.xgroup_create("jobs", "workers", mkstream=True)
            pyredis_client.xreadgroup("workers", "ada", {"jobs": ">"})
        """,
    "restarts without its data after `SET key 1`": """
        @fault_search(faults="empty-restart")
        def test_it(pyredis_session_server, pyredis_client):
            assert pyredis_client.set("key", 1) and pyredis_client.get("key")
        """,
    "strict must be True or False": "@fault_search(strict='no')\ndef test_it(): pass",
    "Accepting ExceptionGroup would": "@fault_search(accept=ExceptionGroup)\ndef test_it(): pass",
    "The test fails without a fault": """
        runs = itertools.count()

        @fault_search
        def test_it(pyredis_client):
            assert pyredis_client.set("key", 1) and next(runs)
        """,
    "It passed at first, but cannot be repeated": """
        runs = itertools.count()

        @fault_search
        def test_it(pyredis_client):
            assert pyredis_client.set("key", 1) and not next(runs)
        """,
    "takes only the keywords accept, faults": "@fault_search(runs=1)\ndef test_it(): pass",
    "would accept failed assertions": "@fault_search(accept=Exception)\ndef test_it(): pass",
    "The option faults takes some of": "@fault_search(faults=['fire'])\ndef test_it(): pass",
}


@pytest.mark.slow
@pytest.mark.parametrize("expected", FAILING)
def test_a_failure_is_explained(run_pytest_here: RunPytest, expected: str) -> None:
    output = run_pytest_here(source_of(FAILING[expected])).stdout
    assert expected in output
    assert " 1 failed in " in output
