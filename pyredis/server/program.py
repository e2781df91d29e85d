"""The base class of a server process: event loop, child processes, signals and shutdown.

Each kind of server, such as a data node or a Sentinel, is a subclass of ``Program``. ``launch.py``
runs one. The node itself is built by ``build_node`` (``pyredis/server/assembly.py``).
"""

import asyncio
import os
import random
import signal
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, ClassVar

from pyredis.base.bug_log import BUG_REPORT
from pyredis.base.interfaces.system import Children, SystemClock
from pyredis.base.system import CAN_FORK, linux, signals, sockets
from pyredis.config.config import Config
from pyredis.config.file import DiskFiles
from pyredis.node.node import Node
from pyredis.node.shutdown import ShutdownOptions
from pyredis.server.assembly import NodeKind, Ports, build_node
from pyredis.server.net.listeners import ListenError
from pyredis.server.net.server import Server
from pyredis.server.net.tls import TLSError
from pyredis.server.process import process
from pyredis.server.process.children import ForkedChildren
from pyredis.server.process.disk import Directory
from pyredis.server.process.host import ProcessHost
from pyredis.server.process.log import Log
from pyredis.server.process.process import OomScore, Supervisor
from pyredis.server.process.title import title as process_title

if TYPE_CHECKING:
    from pyredis.server.metrics.endpoint import MetricsEndpoint
    from pyredis.server.metrics.samples import Source


class Program:
    """The components that every server process has. ``run`` serves until shutdown."""

    kind: ClassVar[type[NodeKind[Node]]]
    product: ClassVar[str] = "Redis"  # the name of this kind of server in the log
    starting_letter: ClassVar[str] = "C"  # the role letter in log lines during startup

    def __init__(
        self, config: Config, path: str | None, log: Log, supervisor: Supervisor, home: str
    ) -> None:
        """Build the node and its network layer. Raises StartError.

        ``path`` is the configuration file, and ``home`` the directory that the process started in.
        """
        self.config = config
        self.log = log
        self.supervisor = supervisor
        self.loop = sockets.new_event_loop()
        asyncio.set_event_loop(self.loop)
        self.loop.set_exception_handler(lambda loop, context: self._report_bug(context))
        self.host = ProcessHost(
            log,
            home,
            lambda connection: self.server.tls.wrap_client(connection),
            supervised=supervisor.kind,
            exit_on_panic=lambda: config.use_exit_on_panic,
            notify_supervisor=supervisor.notify,
        )
        ports = Ports(
            SystemClock(),
            random.Random(os.urandom(16)),
            Directory(),  # as in Redis, ``dir`` is the working directory
            self._new_children(),
            DiskFiles(),
            host=self.host,
            log=log,
            config_path=path,
            random_bytes=os.urandom,
        )
        self.node = build_node(self.make_kind(), config, ports)
        self.engine = self.node.engine
        self.server: Server = Server(self.node, config, self.loop, log, self._leave)
        self.oom_score = OomScore(config, log)
        self.status = 0
        self._metrics: MetricsEndpoint | None = None

    # Hooks for subclasses

    @classmethod
    def letter(cls, config: Config) -> str:
        """Return the role letter that this server shows in log lines."""
        return cls.starting_letter

    def make_kind(self) -> NodeKind[Node]:
        """Return the builder of this kind of node, with the I/O that it needs from this process."""
        return self.kind()

    @staticmethod
    def check(config: Config) -> None:
        """Validate configuration lines specific to this kind of server. Raises LineError."""

    @staticmethod
    def why_cannot_start(path: str | None) -> str:
        """Return why the server cannot start with the configuration file ``path``, or ""."""
        return ""

    def metric_sources(self) -> list[Source]:
        """Return what this kind of server adds to the metrics. Called once, if they are enabled."""
        return []

    def prepare(self) -> None:
        """Prepare the process for its node, after the ports have been opened."""

    def begin(self) -> None:
        """Start the server's work, as the event loop's first callback.

        An override must make sure that ``ready`` is called.
        """
        self.ready()

    def ready(self) -> None:
        """Tell the supervisor that the server is ready to accept connections."""
        self.supervisor.notify_ready()

    def drop_temporary(self) -> None:
        """Remove temporary files, just before the process exits without an orderly shutdown."""

    # Running

    def run(self, name: str) -> int:
        """Serve until shutdown, and return the exit status. ``name`` is for the process title."""
        self.oom_score.apply(OomScore.PRIMARY)
        self._show_title(name)
        # Opening the metrics port runs the event loop, which must not yet serve clients: they would
        # find a server that is empty, and not loading.
        if not (self._open_metrics() and self._open()):
            return 1
        self.prepare()
        # ``begin`` runs once the loop has started, after the signal handlers are installed.
        self.loop.call_soon(self.begin)
        self._handle_signals()
        pid_file = process.PidFile(self.config, self.log)
        try:
            self.loop.run_forever()
        finally:
            self.server.close()
            if self._metrics is not None:
                self._metrics.close()
            pid_file.remove()
            self.loop.close()
            if not self.status:
                self.log("warning", f"{self.product} is now ready to exit, bye bye...")
        return self.status

    def _open(self) -> bool:
        """Open the listeners. On failure, log why and return False."""
        log = self.log
        try:
            self.server.start()
        except (ListenError, TLSError) as error:
            log("warning", str(error))
            if isinstance(error, ListenError) and error.port:
                log("warning", f"Failed listening on port {error.port}, aborting.")
            elif isinstance(error, TLSError):
                log("warning", "Failed to configure TLS. Check logs for more info.")
            return False
        return True

    def _open_metrics(self) -> bool:
        """Open ``metrics-port``, if it is set. On failure, log why and return False."""
        port = self.config.metrics_port
        if not port:
            return True
        try:
            from pyredis.server.metrics.endpoint import MetricsEndpoint

            self._metrics = MetricsEndpoint(self.server, self.metric_sources())
        except ModuleNotFoundError:
            self.log("warning", "metrics-port needs a library: pip install prometheus-client")
        except ListenError as error:
            self.log("warning", str(error))
        else:
            self.log("notice", f"Serving Prometheus metrics on port {port}, at /metrics")
            return True
        self.log("warning", f"Failed listening on port {port} (metrics), aborting.")
        return False

    def _show_title(self, name: str) -> None:
        config, engine = self.config, self.engine

        def show() -> None:
            path = engine.config_path or ""
            linux.set_title(process_title(config, name, engine.mode, path))

        if config.set_proc_title:
            show()
            config.subscribe(("proc-title-template", "port", "bind", "tls-port"), show)

    def _new_children(self) -> Children:
        """Return the runner of background saves: child processes, or else a thread."""

        def hides() -> bool:
            return self.config.hide_user_data_from_log

        if CAN_FORK:
            return ForkedChildren(self.log, self._on_child, self._watch, hides)
        from pyredis.server.process.threaded import ThreadedChildren

        return ThreadedChildren(self.loop, lambda what: self.server.batch(what), self.log, hides)

    def _watch(self, fd: int, on_readable: Callable[[], None] | None) -> None:
        if on_readable is None:
            self.loop.remove_reader(fd)
        else:
            self.loop.add_reader(fd, self.server.batch, on_readable)

    def _on_child(self, title: str) -> None:
        """Set up a forked child: close inherited sockets; set its log role, title and OOM score."""
        for fd in self.server.sockets() + (self._metrics.sockets() if self._metrics else []):
            os.close(fd)
        self.log.role = "C"
        linux.set_title(title)
        self.oom_score.apply(OomScore.CHILD)

    def _leave(self, status: int) -> None:
        self.status = status
        self.loop.stop()

    def _handle_signals(self) -> None:
        """Install the handlers: SIGTERM and SIGINT start a shutdown; a further SIGINT exits now."""
        asked = is_handling = False
        engine, shutdown = self.engine, self.node.shutdown
        config, log = self.config, self.log

        def begin(number: int) -> None:
            nonlocal asked
            by_interrupt = number == signal.SIGINT
            flags = config.shutdown_on_sigint if by_interrupt else config.shutdown_on_sigterm
            engine.begin_batch()
            engine.run(shutdown.request_by_signal, ShutdownOptions.of(flags))
            asked = engine.exit_status is not None
            self.server.wake()

        def on_signal(number: int, frame: object) -> None:
            """Schedule a shutdown. This runs between bytecodes, even during a long command."""
            nonlocal asked, is_handling
            if is_handling:
                return  # Python nests handlers, so a flood of signals would exhaust the stack
            is_handling = True
            if self.loop.is_closed():
                os._exit(self.status)  # shutdown is complete; only a restart may be pending
            if (asked or shutdown.waiting) and number == signal.SIGINT:
                log.from_signal("You insist... exiting now.")
                self.drop_temporary()
                os._exit(1)
            if engine.loading:
                log.from_signal("Received shutdown signal during loading, scheduling shutdown.")
            else:
                log.from_signal(f"Received {signal.Signals(number).name} scheduling shutdown...")
            asked = True
            self.loop.call_soon_threadsafe(begin, number)
            is_handling = False

        signal.signal(signal.SIGINT, on_signal)
        signals.on_terminate(on_signal)
        signals.on_hangup(signal.SIG_IGN)
        signals.ignore_broken_pipes()

    def _report_bug(self, context: dict[str, Any]) -> None:
        """Log an unhandled exception from an event loop callback as a bug report."""
        message = context.get("message", "")
        error = context.get("exception")
        if isinstance(error, Exception):
            self.engine.jobs.bug_log.report("an event loop callback", f": {message}", error)
        else:
            self.log("warning", f"{BUG_REPORT} {message}")
