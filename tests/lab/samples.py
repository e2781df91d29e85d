"""A lesson, scenarios and recorded runs that several tests of the lab use."""

import functools
from typing import Any

from pyredis.lab.clients.load import Load
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.recorder import record
from pyredis.testbed.recorder import LiveRecorder
from pyredis.tools.lab import SHIPPED

MARKUP = "<img/src=x/onerror=console.log(1)>"
OWN = f"""# Own {MARKUP}

Summary {MARKUP}

Text {MARKUP} [bad](javascript:console.log(1)) [file](app/x.js) ![alt](http://example.com/x.png)
[good](https://redis.io/) `pyredis lab start vote-rule`

```scenario one
nodes a    # {MARKUP}
at 1s a: ECHO "{MARKUP}" -> echo
end 2s
```

```predict
at 500ms
  Does a reply? {MARKUP}
  mark: a
  check: a.role == primary
* yes {MARKUP} | reply echo contains img
* no
  Why not {MARKUP}
```

```watch
on reply echo
  Caption {MARKUP}
  mark: a
  check: a.role == primary
```

```predict
then
  When?
  mark: a
  check: a.role == primary
measure: time of reply echo
mistake: 2 | Too late {MARKUP}
```
"""


FORK = """nodes n1 n2 n3
config {n2,n3}: replicaof {n1}
config *: repl-diskless-sync-delay 0
config *: repl-backlog-size 16kb
load w1 to n1 rate 10 until 4s mix none
at 2s n1: SETRANGE padding 0 PADDING
at 2200ms n1: SETRANGE padding 0 PADDING
at 2400ms n1: SET color red
at 3s partition {n1,w1} from {n2,n3}
at 5s n2: REPLICAOF NO ONE
at 5s n3: REPLICAOF n2
at 6s heal
at 6s n1: REPLICAOF n2
end 8s
""".replace("PADDING", "x" * 17_000)


TWELVE = """cluster 6 x 2
config *: cluster-node-timeout 1000
load w to cluster rate 20 from 2500ms until 6s
at 3s kill a1
end 6s
"""


@functools.cache
def story(name: str, seed: int = 1) -> Any:
    text = TWELVE if name == "twelve" else (SHIPPED / f"{name}.txt").read_text()
    return record(parse_scenario(text, name), seed).story


PAIR = "nodes a b\nconfig b: replicaof {a}\nset repl-diskless-sync-delay 0\nend 9s\n"


class LiveGroup(LiveRecorder):
    """The recorder of a real primary n1 and its replica n2, whose reports the test makes."""

    def __init__(self) -> None:
        names = ("n1", "n2")
        super().__init__("up", "replication", ({"name": each, "type": "data"} for each in names))
        self.apply("state", "n1", {"status": "up", "role": "primary", "primary": None})
        self.apply("state", "n2", {"status": "up", "role": "replica", "primary": "n1"})
        self.advance([], 50_000)

    def start_client(self) -> None:
        """Let the client w1 have its write 0 acknowledged. The next one is due after 50 ms."""
        self.apply("load", "w1", {"load": Load("w1", ("n1",), interval_us=50_000)})
        self.apply("ack", "w1", {"number": 0, "server": "n1"})

    def step(self, action: str) -> None:
        self.advance([], self.now_us + 1000)
        self.apply("fault", "", {"action": action, "nodes": []})
